import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { runHighwater } from '../../support/backup-commands.ts';
import { readTree } from '../../support/read-tree.ts';
import { loadCapture, unpackFiles } from './archive.ts';

const server = async (root: string): Promise<string> => {
  const [peer, http] = await freePorts(2);
  const listeners = `--peer-listen 127.0.0.1:${peer} --http-listen 127.0.0.1:${http}`;
  return `server --data ${root}/node-1 --node-id 1 --quorum 1@127.0.0.1:${peer} ${listeners}`;
};

it.for([
  ['a killed node', 'server', 'node', server],
  ['a stopped node', 'server', 'stopped-node', server],
  ['a stopped node', 'dev', 'stopped-node', (root: string) => `dev --nodes 1 --data ${root}`],
] as const)(
  'the data of %s at feature level 1 is refused and kept by "highwater %s"',
  async ([, , capture, command]) => {
    const { root, dispose } = await scratch();
    onTestFinished(dispose);
    const directory = join(root, 'node-1');
    await unpackFiles((await loadCapture(1, capture)).files, directory);
    // Opening the store adds the tables that it lacks, and the reserve holds no data.
    const files = async () =>
      [...(await readTree(directory))].filter(([path]) => !/^(meta|lock|stop-reserve)/.test(path));
    const before = await files();

    const { code, output } = await runHighwater(await command(root));
    expect(output).toContain(`the metadata in ${directory} is at feature level 1`);
    for (const part of ['0.2.0', 'highwater cluster features finalize', 'UNSUPPORTED_VERSION'])
      expect(output).toContain(part);
    expect(code).toBe(1);
    const after = new Map(await files());
    expect([...after.keys()]).toEqual(before.map(([path]) => path));
    for (const [path, bytes] of before) expect(after.get(path)?.equals(bytes), path).toBe(true);
  },
);
