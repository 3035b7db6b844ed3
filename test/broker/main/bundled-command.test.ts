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

it('tells a Node that is too old so, before it asks for what that one lacks', async () => {
  const asOld = `data:text/javascript,delete process.getBuiltinModule; Object.defineProperty(process.versions, 'node', { value: '18.19.0' })`;
  const run = promisify(execFile)(process.execPath, ['--import', asOld, builtCommand, 'version']);
  await expect(run).rejects.toMatchObject({
    stderr: 'highwater: Node 20.19 or later is needed, this is 18.19.0\n',
  });
});
