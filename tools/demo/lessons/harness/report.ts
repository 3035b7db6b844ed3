/** Renders the runs of a lesson as one HTML file, which embeds the web console's replay. */
import { readFileSync } from 'node:fs';
import { packagePath } from '../../../../proto/runtime/node/package-files.ts';
import type { LessonReport } from '../../../console/lesson-messages.ts';
import { escapeHtml } from '../../../lib/report/page.ts';

export function reportPage(report: LessonReport): string {
  const bundled = (name: string): string =>
    readFileSync(packagePath(`dist/tools/console/web/${name}`), 'utf8');
  // Without a "<", no recorded text can end the script element.
  const json = JSON.stringify(report).replaceAll('<', '\\u003c');
  return [
    '<!doctype html><html lang="en"><head><meta charset="utf-8">',
    '<meta name="viewport" content="width=device-width,initial-scale=1">',
    `<meta http-equiv="content-security-policy" content="default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'">`,
    `<title>${escapeHtml(report.lesson.title)} – Highwater</title>`,
    `<style>${bundled('app.css')}</style></head><body>`,
    '<noscript>This replay requires JavaScript. It loads nothing from the network.</noscript>',
    `<main></main><script type="application/json" id="report">${json}</script>`,
    `<script type="module">${bundled('report.js')}</script></body></html>\n`,
  ].join('\n');
}
