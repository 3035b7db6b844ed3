/** The command as it is built: in few files, and still a verb loads only what it needs. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { builtCommand } from '../../support/built-command.ts';

const tellLibraries = `data:text/javascript,process.on('exit', () => console.error(process.report.getReport().sharedObjects.join()))`;

async function nativeLibrariesOf(...verb: string[]): Promise<string> {
  const words = ['--import', tellLibraries, builtCommand, ...verb, '--help'];
  return (await promisify(execFile)(process.execPath, words)).stderr;
}

it('the store is loaded for a server, and not for a verb that only asks one', async () => {
  expect(await nativeLibrariesOf('server')).toContain('lmdb');
  expect(await nativeLibrariesOf('topic', 'list')).not.toContain('lmdb');
});
