/** `highwater lab`: writes the failure lab, which the build has made into one HTML file. */
import { readFileSync, writeFileSync } from 'node:fs';
import { type Command, exitCodes } from '../../../client/cli/command.ts';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';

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
    writeFileSync(path, readFileSync(packagePath('dist/client/console/lab.html')));
    context.output.print(`Wrote the lab to ${path}. Open it in a browser.`);
    return Promise.resolve(exitCodes.ok);
  },
};
