/** `highwater lab`: writes the failure lab, which the build has made into one HTML file. */
import { readFileSync, writeFileSync } from 'node:fs';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { type Command, exitCodes } from '../../lib/command-line/command.ts';

export const labCommand: Command = {
  options: [
    {
      name: 'out',
      value: 'FILE',
      description: 'The HTML file to write. It needs no server and no network.',
      default: 'highwater-lab.html',
    },
  ],
  examples: ['highwater lab', 'highwater lab --out site/index.html'],
  run(context) {
    const path = context.option('out') ?? '';
    writeFileSync(path, readFileSync(packagePath('dist/tools/console/web/lab.html')));
    context.output.print(`Wrote the lab to ${path}. Open it in a browser.`);
    return Promise.resolve(exitCodes.ok);
  },
};
