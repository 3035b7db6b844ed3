/** Builds self-contained HTML pages and SVG images, in light and dark colours, with no scripts. */

/** The series colours, which stay distinct for colour-blind readers. */
export const colorCount = 6;

const colors = `
:root{color-scheme:light dark;--ink:#1c2430;--dim:#5b6675;--paper:#fff;--rule:#d8dde4;--good:#1a7f4b;--bad:#b3261e;
--c0:#0072b2;--c1:#e69f00;--c2:#009e73;--c3:#cc79a7;--c4:#56b4e9;--c5:#6b7480}
@media(prefers-color-scheme:dark){:root{--ink:#e4e8ee;--dim:#98a3b3;--paper:#12161c;--rule:#2c343f;--good:#4cc38a;--bad:#ff8a80;
--c0:#4b8fe8;--c1:#ffab5e;--c2:#4cc38a;--c3:#e59cc6;--c4:#a5dcff;--c5:#98a3b3}}
${Array.from({ length: colorCount }, (_, index) => `.c${index}{color:var(--c${index})}`).join('')}`;

export const chartStyle = `${colors}
svg text{font:12px system-ui,sans-serif;fill:var(--dim)}svg .title{font-size:14px;font-weight:600}svg .title,svg .label{fill:var(--ink)}svg .group{font-weight:600}
.paper{fill:var(--paper)}.grid{stroke:var(--rule)}.range{stroke:var(--ink);fill:none}.bar,.dot{fill:currentColor}
.line{fill:none;stroke:currentColor;stroke-width:2;stroke-linejoin:round}.dashed .line{stroke-dasharray:5 3}
.fault{color:var(--bad)}.phase{color:var(--dim)}
.mark line{stroke:currentColor;stroke-dasharray:4 3}.mark text{fill:currentColor;stroke:var(--paper);stroke-width:4;paint-order:stroke}`;

const pageStyle = `${chartStyle}
body{font:15px/1.5 system-ui,sans-serif;color:var(--ink);background:var(--paper);max-width:920px;margin:2rem auto;padding:0 1rem}
h1{font-size:1.5rem;margin-bottom:.2rem}h2{font-size:1.15rem;margin-top:2.2rem}svg{display:block;width:100%;height:auto;margin:1rem 0}
.panels{display:grid;grid-template-columns:repeat(4,1fr);margin:1rem 0 0}.panels svg{margin:0 0 .5rem}
code{font:.92em ui-monospace,monospace;background:color-mix(in srgb,var(--rule) 50%,transparent);padding:.05em .3em;border-radius:3px;white-space:nowrap}
.lead{margin:.5rem 0}.small{font-size:13px;margin:.4rem 0}
@media(max-width:640px){body{margin-top:.8rem;font-size:14px;line-height:1.4}h1{font-size:1.15rem}.panels{grid-template-columns:1fr 1fr}}
.table{overflow-x:auto;margin:1rem 0}table{border-collapse:collapse;width:100%}th{text-align:left;color:var(--dim);font-weight:500}
td,th{padding:.3rem .8rem .3rem 0;border-top:1px solid var(--rule);vertical-align:top}
.figure{white-space:nowrap;text-align:right;font-variant-numeric:tabular-nums}th.figure{white-space:normal}
.good{color:var(--good)}.bad{color:var(--bad)}.dim{color:var(--dim)}
.notice{border-left:4px solid var(--c1);padding:.2rem .8rem;overflow-wrap:anywhere}.notice.bad{border-color:var(--bad)}`;

/** Escapes text for use in HTML and SVG, including attribute values. */
export function escapeHtml(text: string): string {
  return text.replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);
}

export function htmlPage(title: string, body: readonly string[]): string {
  return [
    '<!doctype html><html lang="en"><head><meta charset="utf-8">',
    '<meta name="viewport" content="width=device-width,initial-scale=1">',
    `<title>${escapeHtml(title)}</title><style>${pageStyle}</style></head><body>`,
    ...body,
    '</body></html>\n',
  ].join('\n');
}

/** An element that contains only text. Text between backticks is set as code. */
export function textElement(tag: string, text: string, className = ''): string {
  const content = escapeHtml(text).replace(/`([^`]+)`/g, '<code>$1</code>');
  return `<${tag}${className && ` class="${className}"`}>${content}</${tag}>`;
}

export interface TableRow {
  readonly cells: readonly string[];
  readonly className?: string;
}

/** A table of text. `isFigure` selects the columns that are aligned to the right. */
export function htmlTable(
  header: readonly string[],
  rows: readonly TableRow[],
  isFigure: (column: number) => boolean = () => false,
): string {
  const line = (tag: string, { cells, className = '' }: TableRow): string => {
    const content = cells.map((cell, at) => textElement(tag, cell, isFigure(at) ? 'figure' : ''));
    return `<tr${className && ` class="${className}"`}>${content.join('')}</tr>`;
  };
  const head = header.length === 0 ? '' : `<thead>${line('th', { cells: header })}</thead>`;
  const body = rows.map((row) => line('td', row)).join('\n');
  return `<div class="table"><table>${head}<tbody>${body}</tbody></table></div>`;
}
