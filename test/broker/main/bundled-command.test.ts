import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { builtCommand } from '../../support/built-command.ts';

const printLibrariesOnExit = `data:text/javascript,process.on('exit', () => console.error(process.report.getReport().sharedObjects.join()))`;

async function loadedLibraries(...command: string[]): Promise<string> {
  const args = ['--import', printLibrariesOnExit, builtCommand, ...command, '--help'];
  return (await promisify(execFile)(process.execPath, args)).stderr;
}

it('loads LMDB for the server command but not for client commands', async () => {
  expect(await loadedLibraries('server')).toContain('lmdb');
  expect(await loadedLibraries('topic', 'list')).not.toContain('lmdb');
});

it('reports an unsupported Node version before using APIs that it lacks', async () => {
  const fakeOldNode = `data:text/javascript,delete process.getBuiltinModule; Object.defineProperty(process.versions, 'node', { value: '18.19.0' })`;
  const run = promisify(execFile)(process.execPath, [
    '--import',
    fakeOldNode,
    builtCommand,
    'version',
  ]);
  await expect(run).rejects.toMatchObject({
    stderr: 'highwater: Node 20.19 or later is required, but this is 18.19.0\n',
  });
});
