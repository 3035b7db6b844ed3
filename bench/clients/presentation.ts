/** Turns the figures of `clients` into the tables of its page. */

import { type BenchResult, type Spread, spreadOf } from '../../tools/bench/result.ts';
import { formatFigure } from '../../tools/lib/report/figures.ts';
import { formatCell, markdownTable } from '../harness/presentation.ts';
import { type Group, groups } from './workloads.ts';

/** One figure of one workload, for every client. */
interface Line {
  readonly group: Group;
  readonly title: string;
  /** The clients' figures, ours first. */
  readonly spreads: readonly (Spread | undefined)[];
  /** The other client with the best median, and how many times better ours is. */
  readonly rival: { readonly label: string; readonly advantage: number } | undefined;
}

function measuredLines(result: BenchResult): Line[] {
  return groups.flatMap((group) => {
    const units = { per_s: `${group.unit}s/s`, ms: 'ms', cpu_us: `CPU µs/${group.unit}` };
    return Object.entries(group.rows).flatMap(([row, [title]]) =>
      Object.entries(units).flatMap(([figure, unit]) => {
        const spreads = group.clients.map(({ name }) => spreadOf(result, `${row}_${name}`, figure));
        const [ours, ...others] = spreads.map((spread) => spread?.median);
        if (ours === undefined) return [];
        const [rival] = group.clients
          .slice(1)
          .flatMap(({ label }, index) => {
            const theirs = others[index];
            if (theirs === undefined) return [];
            return [{ label, advantage: figure === 'per_s' ? ours / theirs : theirs / ours }];
          })
          .sort((a, b) => a.advantage - b.advantage);
        return [{ group, title: `${title} (${unit})`, spreads, rival }];
      }),
    );
  });
}

export function presentClients(result: BenchResult): string {
  const lines = measuredLines(result);
  const tables = groups.map((group) => {
    const flushes = group.flushes === undefined ? [] : [group.flushes];
    const header = [
      '',
      ...flushes.map(() => 'Who flushes'),
      ...group.clients.map(({ label }) => label),
      'Advantage',
    ];
    const rows = lines
      .filter((line) => line.group === group)
      .map(({ title, spreads, rival }) => {
        const advantage = formatFigure(rival?.advantage);
        return [
          title,
          ...flushes,
          ...spreads.map((spread) => formatCell(spread).replace(' ', '<br>')),
          isLost(rival) ? `**${advantage}**` : advantage,
        ];
      });
    return `## ${group.title}\n\n${markdownTable([header, ...rows])}`;
  });
  const losses = lines.flatMap(({ title, rival }) =>
    isLost(rival) ? [`- ${title}: ${rival?.label}`] : [],
  );
  const verdict =
    losses.length === 0
      ? `No other client has a better median in any of the ${lines.length} rows.`
      : `Another client has a better median in ${losses.length} of the ${lines.length} rows:\n\n${losses.join('\n')}`;
  return [verdict, ...tables, `Measured with ${result.conditions['versions']}.`].join('\n\n');
}

function isLost(rival: Line['rival']): boolean {
  return rival !== undefined && rival.advantage < 1;
}
