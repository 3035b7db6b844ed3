/** Puts the lab's script, styles and worker into one HTML file, which can load nothing else. */
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { build } from 'esbuild';
import { packagePath, packageVersion } from '../../proto/runtime/node/package-files.ts';
import type { LabData } from '../demo/lab/messages.ts';
import { bundleForWorker } from './lab-worker.ts';

/** `licences` are those of the page's libraries, as a comment. */
export async function buildLabPage(licences: string): Promise<void> {
  const bundle = async (name: string): Promise<string> => {
    const { outputFiles } = await build({
      entryPoints: [packagePath(`tools/demo/lab/page/${name}`)],
      banner: { js: licences },
      bundle: true,
      minify: true,
      format: 'esm',
      target: 'es2022',
      write: false,
    });
    return outputFiles[0]?.text ?? '';
  };
  const icon = readFileSync(packagePath('tools/console/web/icon.svg'), 'base64');
  const page = labPage(await bundle('lab.tsx'), await bundle('lab.css'), {
    version: packageVersion(),
    icon: `data:image/svg+xml;base64,${icon}`,
    worker: await bundleForWorker(packagePath('tools/demo/lab/worker/worker.ts')),
  });
  writeFileSync(packagePath('dist/tools/console/web/lab.html'), page);
}

function labPage(script: string, styles: string, data: LabData): string {
  const hash = (text: string): string =>
    `'sha256-${createHash('sha256').update(text).digest('base64')}'`;
  // The worker inherits this policy, so it cannot reach the network either.
  const policy = [
    "default-src 'none'",
    `script-src ${hash(script)}`,
    `style-src ${hash(styles)}`,
    'worker-src blob:',
    'img-src data:',
    "base-uri 'none'",
    "form-action 'none'",
  ];
  // Without these sequences, no text in the worker can end the script element.
  const json = JSON.stringify(data).replaceAll(/<(?=[/!])/g, '\\u003c');
  return [
    '<!doctype html><html lang="en"><head><meta charset="utf-8">',
    '<meta name="viewport" content="width=device-width,initial-scale=1">',
    `<meta http-equiv="content-security-policy" content="${policy.join('; ')}">`,
    `<title>Highwater lab</title><link rel="icon" href="${data.icon}">`,
    `<style>${styles}</style></head><body>`,
    '<noscript>The lab requires JavaScript. It loads nothing from the network.</noscript>',
    `<div id="lab"></div><script type="application/json" id="data">${json}</script>`,
    `<script type="module">${script}</script></body></html>\n`,
  ].join('\n');
}
