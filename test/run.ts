/** `npm run suite -- NAME [ARGUMENT…]`: runs one test suite, or lists them. */
import assert from 'node:assert';
import { suites } from './suites.ts';

const usage = `Runs a test suite, and passes it the other arguments. See docs/testing.md.

  npm run suite -- slow
  npm run suite -- integration isr    only the files with "isr" in their path
  npm run suite -- sim --help         the options of a suite

${Object.entries(suites)
  .map(([name, { summary }]) => `  ${name.padEnd(13)}${summary}`)
  .join('\n')}`;

const [name = '--help', ...args] = process.argv.slice(2);
const suite = Object.hasOwn(suites, name) ? suites[name] : undefined;

if (name === '--help' || name === '-h') console.log(usage);
else if (suite === undefined) {
  console.error(`No suite is called "${name}".\n\n${usage}`);
  process.exitCode = 2;
} else {
  const command =
    'command' in suite ? suite.command : `vitest run --project ${name} --reporter verbose`;
  // The suite replaces this process, so that it gets the signals and decides the exit code.
  assert(process.execve !== undefined, 'the suites need Linux or macOS; on Windows, use WSL');
  process.execve('/bin/sh', ['sh', '-c', `${command} "$@"`, name, ...args]);
}
