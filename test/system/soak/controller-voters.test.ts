/** Replaces voters and recovers a lost quorum through the CLI, after deleting data directories. */
import { spawn } from 'node:child_process';
import { rm } from 'node:fs/promises';
import { describe, expect, test } from 'vitest';
import type { Client } from '../../../client/index.ts';
import { until, waitForLeader } from '../../../tools/testing/cluster-view.ts';
import { SteadyWriter } from '../../../tools/testing/steady-writer.ts';
import { builtCommand } from '../../support/built-command.ts';
import { expectReplicated } from '../../support/expect-replicated.ts';
import { MetadataWriter } from '../../support/metadata-writer.ts';
import type { ProcessNode } from '../../support/process-cluster.ts';
import { withCluster } from '../../support/with-cluster.ts';

describe('controller quorum', () => {
  test('replaces a voter that lost its disk while metadata changes continue', () =>
    withCluster({}, async ({ cluster, client }) => {
      const writer = new MetadataWriter(client, 'writer');
      await writer.waitForAcks(20);
      const lost = cluster.node((await activeNode(client)) === 3 ? 2 : 3);
      const storageBefore = await storageOf(client, lost.id);
      await loseDisk(lost);
      lost.start();
      await expectAdvice(lost, `cluster replace ${lost.id}`);
      await writer.waitForAcks(20);
      // Its new storage ID makes it a different voter, so the old one must be removed first.
      await expect(client.admin.addVoter(lost.id)).rejects.toMatchObject({
        code: 'INVALID_VOTERS',
      });
      const [, removed] = await highwater(
        'cluster',
        'voters',
        'remove',
        String(lost.id),
        ...brokerArgs(lost),
      );
      expect(removed.match(/127\.0\.0\.1:/g)).toHaveLength(2);
      const [code] = await highwater(
        'cluster',
        'voters',
        'add',
        String(lost.id),
        ...brokerArgs(lost),
      );
      expect(code).toBe(0);
      expect(await storageOf(client, lost.id)).not.toBe(storageBefore);
      // Prove that the new voter counts: the quorum survives losing another node.
      await client.admin.transferController(lost.id);
      await until(
        () => activeNode(client),
        (active) => active === lost.id,
        'the added voter to become active',
      );
      const other = cluster.node(lost.id === 3 ? 2 : 3);
      await other.kill('SIGKILL');
      await writer.waitForAcks(20);
      // The active controller can be removed too. It steps down once the removal commits.
      other.start();
      await other.ready();
      await client.admin.removeVoter(lost.id);
      await writer.waitForAcks(20);
      expect(await activeNode(client)).not.toBe(lost.id);
      await writer.stop();
      expect([...writer.history.failures]).toEqual([]);
    }));

  test('recovers from a lost majority using one survivor, without losing records', () =>
    withCluster({}, async ({ cluster, client, place }) => {
      const writer = new SteadyWriter(client, { topic: place.topic });
      await writer.waitForAcks(200);
      await writer.stop();
      await waitForLeader(client, place, 3);
      const [survivor, ...others] = cluster.nodes;
      if (survivor === undefined) throw new Error('the cluster has no nodes');
      const [codeWhileRunning] = await highwater('cluster', 'recover', '--data', survivor.data);
      expect(codeWhileRunning).not.toBe(0);
      for (const node of others) await loseDisk(node);
      await survivor.kill('SIGKILL');
      const [, preview] = await highwater('cluster', 'recover', '--data', survivor.data);
      expect(preview).toContain('Recovery may lose');
      expect(preview).toContain('Nothing was changed');
      const [code] = await highwater(
        'cluster',
        'recover',
        '--data',
        survivor.data,
        '--accept-loss',
      );
      expect(code).toBe(0);
      survivor.start();
      await survivor.ready();
      for (const node of others) {
        node.start();
        await expectAdvice(node, `cluster voters add ${node.id}`);
        await client.admin.addVoter(node.id);
        await node.ready();
      }
      await waitForLeader(client, place, 3);
      const { voters } = await client.admin.describeCluster();
      expect(voters.map(({ nodeId: node }) => node).sort((a, b) => a - b)).toEqual([1, 2, 3]);
      await expectReplicated(client, place, { history: writer.history, replicas: [1, 2, 3] });
      // The rebuilt quorum no longer depends on the survivor.
      const later = new SteadyWriter(client, { topic: place.topic });
      await later.waitForAcks(50);
      await survivor.kill('SIGKILL');
      await later.waitForAcks(50);
      await client.admin.createTopic({ name: 'later', partitions: 1, replicationFactor: 2 });
      await later.stop();
      expect([...later.failures]).toEqual([]);
    }));
});

/** Waits until the node's `/readyz` asks for the command. */
async function expectAdvice({ http }: ProcessNode, command: string): Promise<void> {
  await expect
    .poll(async () => (await fetch(`http://${http}/readyz`)).text(), { timeout: 30_000 })
    .toContain(command);
}

async function loseDisk(node: ProcessNode): Promise<void> {
  await node.kill('SIGKILL');
  await rm(node.data, { recursive: true });
}

async function activeNode(client: Client): Promise<number> {
  return (await client.admin.describeCluster({ timeoutMs: 1_000 })).controller ?? 0;
}

async function storageOf(client: Client, node: number): Promise<string | undefined> {
  const { voters } = await client.admin.describeCluster();
  return voters.find((voter) => voter.nodeId === node)?.storageId;
}

function brokerArgs(node: ProcessNode): string[] {
  return ['--brokers', node.grpc];
}

/** Runs the built command; resolves to its exit code and what it printed. */
function highwater(...args: string[]): Promise<readonly [number | null, string]> {
  const child = spawn(process.execPath, [builtCommand, ...args], {
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let printed = '';
  child.stdout.on('data', (chunk: Buffer) => (printed += chunk.toString()));
  child.stderr.on('data', (chunk: Buffer) => (printed += chunk.toString()));
  return new Promise((resolve) => {
    child.once('close', (code) => resolve([code, printed]));
  });
}
