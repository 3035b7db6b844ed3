/** Presents the default run: what each acks level buys and costs, as a picture, a table and a conclusion. */

import { type Acks, acksLevels } from '../../proto/model/acks.ts';
import { plural } from '../lib/command-line/output.ts';
import type { BarChart } from '../lib/report/chart.ts';
import { formatFigure } from '../lib/report/figures.ts';
import { type NetworkPreset, networkPresets } from '../testing/network.ts';
import { labelsFor, levelColors } from './labels.ts';
import { cutOffMs } from './local-cluster.ts';
import { wasBusy } from './machine.ts';
import {
  type BenchResult,
  isNoisy,
  overlap,
  provedNothing,
  type Spread,
  scenarioRows,
  totalOf,
} from './result.ts';
import { formatRange, type Table } from './table.ts';

/** The figures of one acks level in one place. */
interface Level {
  readonly acks: Acks;
  awaited?: Spread | undefined;
  pipelined?: Spread | undefined;
  latency?: BenchResult['rows'][number]['summary'];
  /** Undefined without a cut-off that proved something. */
  lost?: number;
}

/** A network or a cluster, with its levels from the weakest to the strongest. */
interface Place {
  readonly name: string;
  readonly network: NetworkPreset | undefined;
  readonly levels: Level[];
}

type Load = 'awaited' | 'pipelined';

const loads = ['awaited', 'pipelined'] as const;
/** Three rounds of the same thing can miss each other's range by chance. */
const minRatio = 1.1;
const list = new Intl.ListFormat('en-GB');

function placesOf(result: BenchResult): Place[] {
  const rows = scenarioRows(result);
  const scenarios = rows.map(({ scenario }) => scenario);
  const label = labelsFor(scenarios, ['cluster', 'network', 'flush']);
  const places = new Map<string, Place>();
  const unproven = new Set(rows.filter(provedNothing).map(({ scenario }) => label(scenario)));
  for (const row of rows) {
    const { acks, network, fault, windowBytes } = row.scenario;
    if (fault === 'cut-off' && unproven.has(label(row.scenario))) continue;
    const name = label(row.scenario) || (network ?? 'this cluster');
    const place = places.get(name) ?? { name, network, levels: [] };
    const level = place.levels.find((each) => each.acks === acks) ?? { acks };
    if (!place.levels.includes(level)) place.levels.push(level);
    places.set(name, place);
    if (fault === 'cut-off') level.lost = totalOf(row, 'lost');
    else if (windowBytes > 0) level.pipelined = row.summary['per_s'];
    else [level.awaited, level.latency] = [row.summary['per_s'], row.summary];
  }
  return [...places.values()];
}

export function tradeOffTable(result: BenchResult): Table {
  const latencies = ['ack_p50_ms', 'ack_p99_ms', 'e2e_p50_ms', 'e2e_p99_ms'];
  const rows = placesOf(result).flatMap(({ name, levels }) =>
    levels.map((level) => [
      `${name}, acks=${level.acks}`,
      ...loads.flatMap((load) => [formatFigure(level[load]?.median), formatRange(level[load])]),
      ...latencies.map((figure) => formatFigure(level.latency?.[figure]?.median)),
      level.lost?.toLocaleString('en-US') ?? '–',
    ]),
  );
  const rates = loads.flatMap((load) => [`${load}/s`, 'range']);
  const header = ['scenario', ...rates, 'ack p50', 'ack p99', 'e2e p50', 'e2e p99', 'lost'];
  const isShown = (_: string, column: number) => rows.some((row) => row[column] !== '–');
  return { header: header.filter(isShown), rows: rows.map((row) => row.filter(isShown)) };
}

/** Narrow charts that stand side by side. */
export function tradeOffPanels(result: BenchResult): BarChart[] {
  const panel = (
    title: string,
    figure: (level: Level) => Spread | number | undefined,
  ): BarChart => {
    const bars = placesOf(result).flatMap(({ name, levels }) =>
      levels.map((level) => {
        const found = figure(level) ?? NaN;
        const { median, min, max } =
          typeof found === 'number' ? ({ median: found } as Spread) : found;
        const range = min === undefined ? undefined : ([min, max] as const);
        return {
          group: name,
          label: level.acks,
          color: levelColors[level.acks],
          value: median,
          range,
        };
      }),
    );
    return { kind: 'bars', title, isNarrow: true, bars };
  };
  return [
    panel('Awaited writes/s', ({ awaited }) => awaited),
    panel('Pipelined writes/s', ({ pipelined }) => pipelined),
    panel('Median ack time (ms)', ({ latency }) => latency?.['ack_p50_ms']),
    panel('Acked records lost', ({ acks, lost }) => (acks === 'none' ? undefined : lost)),
  ].filter(({ bars }) => bars.some(({ value }) => !Number.isNaN(value)));
}

/** Explains the words in the picture. */
export function tradeOffLegend(result: BenchResult): string[] {
  const networks = new Set(placesOf(result).flatMap(({ network }) => network ?? []));
  const senders = scenarioRows(result).find(({ scenario }) => scenario.windowBytes === 0);
  const hasCutOff = placesOf(result).map(({ levels }) => levels[0]?.lost !== undefined);
  const gaps = hasCutOff.includes(false) ? ' A dash was not measured.' : '';
  return [
    `Awaited: ${senders?.scenario.producers} senders wait for each record. Pipelined: 16 MiB in flight.`,
    hasCutOff.includes(true)
      ? `Lost: under pipelined load, the leader is cut off from the other nodes, and dies ${cutOffMs} ms later.${gaps}`
      : '',
    Array.from(networks, (name) => `${name}: ${networkPresets[name].summary}.`).join(' '),
  ].filter((line) => line !== '');
}

/**
 * The first two sentences say which level to choose, as far as the run can tell. There are none unless all
 * three were measured. Level names are between backticks.
 */
export function concludeTradeOff(result: BenchResult): string[] {
  const places = placesOf(result);
  const isComplete = ['leader', 'semi-sync', 'all'].every((acks) =>
    places.some(({ levels }) => levels.some((level) => level.acks === acks && level.awaited)),
  );
  if (!result.valid || !isComplete) return [];
  if (wasBusy(result.machine))
    return [
      'The machine was busy, so this run cannot say which level is faster, and gives no advice on speed.',
      forSafety(places),
    ];
  return [forPayments(places), forClicks(places), ...explainTies(places)];
}

function forSafety(places: readonly Place[]): string {
  const cutOffs = lossesAt(places, 'all').length;
  const evidence =
    cutOffs > 0
      ? `, and lost no acknowledged record in ${plural(cutOffs, 'cut-off')} of the leader`
      : '';
  return `For payments, choose ${code('all')}: it waits for every in-sync replica${evidence}.`;
}

function forPayments(places: readonly Place[]): string {
  const advice = forSafety(places);
  const gain = largestGain(places, 'semi-sync', 'all');
  if (gain === undefined) return advice;
  const safety =
    lossesAt(places, 'semi-sync').length > 0
      ? 'lost none either'
      : "also survives the leader's loss";
  return `${advice} If that is too slow, choose ${code('semi-sync')}, which waits only for a majority: it ${safety}, and was ${gain}.`;
}

function forClicks(places: readonly Place[]): string {
  const worst = Math.max(0, ...lossesAt(places, 'leader'));
  const risk =
    worst > 0
      ? `it lost up to ${plural(worst, 'acknowledged record').replace(/\d+/, worst.toLocaleString('en-US'))} in a cut-off`
      : 'it can lose acknowledged records with the leader';
  const [leader, semiSync] = [code('leader'), code('semi-sync')];
  const gain = largestGain(places, 'leader', 'semi-sync');
  if (gain !== undefined)
    return `For click events that you can afford to lose, choose ${leader}: it was ${gain}, but ${risk}.`;
  const spreads = places
    .flatMap(({ levels }) => levels.filter(({ acks }) => acks === 'leader' || acks === 'semi-sync'))
    .flatMap((level) => loads.flatMap((load) => level[load] ?? []));
  return spreads.some((spread) => isNoisy(spread) || spread.min === spread.max)
    ? `For click events, the rounds are too few or too uneven to say whether ${leader} is faster than ${semiSync}, and ${risk}.`
    : `For click events, choose ${semiSync}: ${leader} was not measurably faster, and ${risk}.`;
}

function code(acks: Acks): string {
  return `\`${acks}\``;
}

function lossesAt(places: readonly Place[], acks: Acks): number[] {
  return places.flatMap(({ levels }) => levels.find((level) => level.acks === acks)?.lost ?? []);
}

/** Describes where the weaker level is furthest ahead, or returns undefined if it never measurably is. */
function largestGain(places: readonly Place[], weaker: Acks, stronger: Acks): string | undefined {
  const gains = places.flatMap((place) =>
    loads.map((load) => ({ place, load, ratio: compare(place, load, weaker, stronger) ?? 0 })),
  );
  const [best] = gains.filter(({ ratio }) => ratio > 1).sort((a, b) => b.ratio - a.ratio);
  if (best === undefined) return undefined;
  return `${Number(best.ratio.toPrecision(2))} times as fast as ${code(stronger)} for ${best.load} writes on ${best.place.name}`;
}

/** The ratio of two levels' throughput, or undefined if they do not measurably differ. */
function compare({ levels }: Place, load: Load, one: Acks, other: Acks): number | undefined {
  const [a, b] = [one, other].map((acks) => levels.find((level) => level.acks === acks)?.[load]);
  // A single round has no range, and so no measure of the noise.
  if (!a || !b || a.min === a.max || b.min === b.max || overlap(a, b)) return undefined;
  // A few noisy rounds understate their range, so the gap must be wider than the range itself.
  const gap = Math.max(a.min / b.max, b.min / a.max);
  if ([a, b].some((spread) => isNoisy(spread) && gap <= spread.max / spread.min)) return undefined;
  const ratio = a.median / b.median;
  return Math.max(ratio, 1 / ratio) < minRatio ? undefined : ratio;
}

/** Names the neighbouring levels that the run cannot tell apart, with one sentence for each reason. */
function explainTies(places: readonly Place[]): string[] {
  const ties = new Map<string, Set<string>>();
  for (const place of places)
    for (const load of loads)
      for (const tied of findTies(place, load)) {
        const sentence = describeTie(place, load, tied);
        ties.set(sentence, (ties.get(sentence) ?? new Set<string>()).add(place.name));
      }
  return Array.from(ties, ([sentence, names]) => `On ${list.format(names)}, ${sentence}.`);
}

/** Pairs of neighbouring levels, or all three if no two of them differ. Kafka has no `semi-sync`. */
function findTies(place: Place, load: Load): Level[][] {
  const levels = acksLevels.flatMap((acks) =>
    place.levels.filter((level) => level.acks === acks && acks !== 'none'),
  );
  const isTied = (group: readonly Level[]): boolean =>
    group.every((one) => group.every((other) => !compare(place, load, one.acks, other.acks)));
  if (levels.length > 2 && isTied(levels)) return [levels];
  return levels.map((_, at) => levels.slice(at, at + 2)).filter((pair) => pair[1] && isTied(pair));
}

function describeTie({ network }: Place, load: Load, tied: readonly Level[]): string {
  const spreads = tied.flatMap((level) => level[load] ?? []);
  if (spreads.some(({ min, max }) => min === max))
    return 'there is no measurable difference, because one round says nothing about the noise';
  const names = tied.length > 2 ? 'the levels' : list.format(tied.map(({ acks }) => code(acks)));
  const tie = `${load} writes show no measurable difference between ${names}`;
  const noise = `${tie}, because the rounds vary more than the levels differ`;
  if (spreads.some(isNoisy)) return noise;
  if (load === 'pipelined')
    return `${tie}, because enough records are in flight to hide the wait for replicas`;
  const [, near, far] = network === undefined ? [] : networkPresets[network].sitesMs;
  if (tied[0]?.acks === 'semi-sync' && near !== undefined && near === far)
    return `${tie}, because both followers are equally near`;
  return near === 0 ? `${tie}, because the replicas are at no distance` : noise;
}
