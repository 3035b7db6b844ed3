/** Renders a lesson as a self-contained HTML page with its verdict, plots and timeline. */

import { explainFailure } from './claims.ts';
import type { LessonOutcome } from './lesson.ts';
import { escapeHtml, plotSvg } from './plot.ts';
import type { TimelineEntry } from './recording.ts';

const style = `
:root{color-scheme:light dark;--ink:#1c2430;--dim:#5b6675;--paper:#fff;--rule:#d8dde4;--good:#1a7f4b;--bad:#b3261e;
--c0:#1f6feb;--c1:#d9730d;--c2:#1a7f4b;--c3:#9a3fb5;--c4:#b3261e;--c5:#5b6675}
@media(prefers-color-scheme:dark){:root{--ink:#e4e8ee;--dim:#98a3b3;--paper:#12161c;--rule:#2c343f;--good:#4cc38a;--bad:#ff8a80;
--c0:#6aa5ff;--c1:#ffab5e;--c2:#4cc38a;--c3:#d39cf0;--c4:#ff8a80;--c5:#98a3b3}}
body{font:15px/1.5 system-ui,sans-serif;color:var(--ink);background:var(--paper);max-width:920px;margin:2rem auto;padding:0 1rem}
h1{font-size:1.5rem;margin-bottom:.2rem}h2{font-size:1.1rem;margin-top:2rem}p.dim,td.dim{color:var(--dim)}
table{border-collapse:collapse;width:100%}th{text-align:left;color:var(--dim);font-weight:500}
td,th{padding:.3rem .6rem .3rem 0;border-top:1px solid var(--rule);vertical-align:top}
.good{color:var(--good)}.bad{color:var(--bad)}td.time{white-space:nowrap;text-align:right;font-variant-numeric:tabular-nums}
tr.chapter td{font-weight:600}tr.event td{color:var(--dim);font-size:.9em}tr.explanation td{font-style:italic}
svg{width:100%;height:auto}.grid{stroke:var(--rule)}.tick,.label{fill:var(--dim);font-size:12px}
.fault{color:var(--bad)}.election{color:var(--good)}.refusal{color:var(--c3)}
.mark line{stroke:currentColor;stroke-dasharray:4 3}.mark text{fill:currentColor;font-size:12px;stroke:var(--paper);stroke-width:4;paint-order:stroke}
.line{fill:none;stroke-width:2}.bar{fill:var(--c0)}.keys{margin:0}.key{margin-right:1rem}.key::before{content:"■ "}
${[0, 1, 2, 3, 4, 5].map((index) => `.s${index}{stroke:var(--c${index})}.k${index}::before{color:var(--c${index})}`).join('')}`;

export function reportPage(outcome: LessonOutcome): string {
  const { lesson, summary, holds, elapsedMs, claims, recording } = outcome;
  const rows = claims.map((check) =>
    check.holds
      ? `<tr><td class="good">✓</td><td>${escapeHtml(check.claim)}</td></tr>`
      : `<tr class="bad"><td>✗</td><td>${escapeHtml(check.claim)} ${escapeHtml(explainFailure(check))}</td></tr>`,
  );
  const plots = recording.plots
    .filter((plot) => (plot.kind === 'bars' ? plot.bars.length : plot.series.size) > 0)
    .map(
      (plot) =>
        `<h2>${escapeHtml(plot.title)} (${escapeHtml(plot.unit)})</h2>${plotSvg(plot, recording.marks)}`,
    );
  return [
    '<!doctype html><html lang="en"><head><meta charset="utf-8">',
    '<meta name="viewport" content="width=device-width,initial-scale=1">',
    `<title>Highwater: ${escapeHtml(lesson)}</title><style>${style}</style></head><body>`,
    `<h1>${escapeHtml(lesson)}</h1><p>${escapeHtml(summary)}</p>`,
    `<p class="${holds ? 'good' : 'bad'}">${holds ? 'The claim holds.' : 'The claim does not hold.'}</p>`,
    `<p class="dim">Ran with real processes on one machine in ${(elapsedMs / 1_000).toFixed(1)} s.</p>`,
    '<table><tbody>',
    ...rows,
    '</tbody></table>',
    ...plots,
    '<h2>Timeline</h2><table><tbody>',
    ...recording.timeline.map(timelineRow),
    '</tbody></table></body></html>\n',
  ].join('\n');
}

function timelineRow({ atMs, kind, text }: TimelineEntry): string {
  return `<tr class="${kind}"><td class="time">${(atMs / 1_000).toFixed(2)} s</td><td>${escapeHtml(text)}</td></tr>`;
}
