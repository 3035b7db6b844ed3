import { formatFigure } from '../../client/cli/report/figures.ts';

/** The measurements of one round, by name. */
export type Figures = Readonly<Record<string, number>>;

export function formatFigures(figures: Figures): string {
  return Object.entries(figures)
    .map(([name, value]) => `${name}=${formatFigure(value)}`)
    .join(' ');
}
