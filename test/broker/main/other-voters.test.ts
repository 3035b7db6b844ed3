import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { createNodeMachine } from '../../../broker/main/machine.ts';
import { startNode } from '../../../broker/main/node.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';
import { singleNodeConfig } from './lone-node.ts';

/** Starts and stops a node, and returns its warnings about the quorum setting. */
async function quorumWarnings(data: string, quorum: string): Promise<LogLine[]> {
  const lines: LogLine[] = [];
  const settings = singleNodeConfig(data, { quorum });
  const logger = { ...recordingLogger(lines), info: () => undefined, debug: () => undefined };
  const machine = { ...createNodeMachine(settings), logger };
  const node = await startNode(settings, machine, new AbortController().signal);
  await expect.poll(() => node.broker?.readiness()).toEqual([]);
  await node.stop();
  return lines.filter(({ event }) => event === 'quorum-setting-differs');
}

it('warns but still serves when quorum lists nodes that are not voters', async () => {
  const data = await mkdtemp(join(tmpdir(), 'highwater-voters-'));
  onTestFinished(() => rm(data, { recursive: true }));
  expect(await quorumWarnings(data, '1@127.0.0.1:1')).toEqual([]);
  expect(await quorumWarnings(data, '1@127.0.0.1:1,2@127.0.0.1:2,3@127.0.0.1:3')).toMatchObject([
    { fields: { voters: [1], configured: [1, 2, 3] } },
  ]);
});
