/** Names scenarios by the settings in which they differ, and gives them their colours. */

import type { Acks } from '../../proto/model/acks.ts';
import { plural } from '../lib/command-line/output.ts';
import type { Scenario } from './result.ts';
import { type Workload, type WorkloadName, workloads } from './workloads.ts';

type Setting = keyof typeof phrases;

const phrases = {
  cluster: ({ cluster }: Scenario) => cluster,
  network: ({ network }: Scenario) => network ?? 'no test network',
  workload: ({ workload }: Scenario) => workload,
  recordBytes: ({ recordBytes }: Scenario) =>
    recordBytes % 1024 === 0 ? `${recordBytes / 1024} KiB records` : `${recordBytes} B records`,
  partitions: ({ partitions }: Scenario) => plural(partitions, 'partition'),
  replicationFactor: ({ replicationFactor }: Scenario) => plural(replicationFactor, 'replica'),
  producers: ({ producers }: Scenario) => plural(producers, 'producer'),
  compression: ({ compression }: Scenario) =>
    compression === 'none' ? 'no compression' : `${compression} compression`,
  rate: ({ rate }: Scenario) => (rate === undefined ? 'full speed' : `${rate} records/s`),
  fault: ({ fault }: Scenario) => (fault === 'none' ? 'no fault' : fault),
  acks: ({ acks }: Scenario) => `acks=${acks}`,
  flush: ({ flush }: Scenario) => (flush === 'ack' ? 'flushed' : 'not flushed'),
};

export const settingNames = Object.keys(phrases) as Setting[];

export const levelColors: Readonly<Record<Acks, number>> = {
  none: 5,
  leader: 1,
  'semi-sync': 2,
  all: 0,
};

/** Returns a scenario's colour: that of its acks level, unless all have the same level. */
export function colorsFor(all: readonly Scenario[]): (scenario: Scenario) => number {
  return (scenario) => (varies(all, 'acks') ? levelColors[scenario.acks] : all.indexOf(scenario));
}

export function phraseOf(scenario: Scenario, setting: Setting): string {
  return phrases[setting](scenario);
}

/** Returns a function that names one of `all`. It leaves out what the workload's name implies. */
export function labelsFor(
  all: readonly Scenario[],
  candidates: readonly Setting[] = settingNames,
): (scenario: Scenario) => string {
  const shown = candidates.filter(
    (setting) => setting === 'acks' || (varies(all, setting) && !isImplied(all, setting)),
  );
  return (scenario) => shown.map((setting) => phraseOf(scenario, setting)).join(', ');
}

/** The settings that all of the scenarios have, apart from the `hidden` ones. */
export function describeShared(all: readonly Scenario[], hidden: readonly Setting[]): string {
  const [first] = all;
  if (first === undefined) return '';
  return settingNames
    .filter((setting) => !hidden.includes(setting) && !varies(all, setting))
    .map((setting) => phrases[setting](first) + (setting === 'workload' ? ' workload' : ''))
    .filter((phrase) => phrase !== 'no fault' && phrase !== 'no test network')
    .join(', ');
}

export function varies(all: readonly Scenario[], setting: Setting): boolean {
  return new Set(all.map((scenario) => scenario[setting])).size > 1;
}

function isImplied(all: readonly Scenario[], setting: Setting): boolean {
  if (setting !== 'rate' && !(setting in workloads.bulk)) return false;
  return all.every((scenario) => {
    const workload: Workload | undefined = workloads[scenario.workload as WorkloadName];
    return scenario[setting] === workload?.[setting as keyof Workload];
  });
}
