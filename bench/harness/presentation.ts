/** The parts of a result that `publish.ts` writes into the documentation. */
import type { Spread } from '../../tools/bench/result.ts';
import { formatRange } from '../../tools/bench/table.ts';
import type { Chart } from '../../tools/lib/report/chart.ts';
import { formatFigure } from '../../tools/lib/report/figures.ts';

/** A header, followed by the rows. */
type Table = ReadonlyArray<readonly string[]>;

export interface Presentation {
  readonly charts: readonly Chart[];
  readonly table?: Table;
  /** A shorter table, for the README. */
  readonly highlights?: Table;
  /** A paragraph of Markdown. */
  readonly summary: string;
  /** The main result for the README. It continues a sentence that names the machine. */
  readonly headline?: string;
}

/** A median, followed by the range of the rounds. */
export function formatCell(spread: Spread | undefined): string {
  const range = formatRange(spread);
  return formatFigure(spread?.median) + (range === '–' ? '' : ` <sub>${range}</sub>`);
}

export function markdownTable([header = [], ...rows]: Table): string {
  const lines = [header, header.map(() => '---'), ...rows];
  return lines.map((row) => `| ${row.join(' | ')} |`).join('\n');
}
