import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { beforeAll, describe, expect, it } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import type { InProcessCluster } from '../../../tools/testing/in-process-cluster.ts';

const record = { topic: 'ledger', value: '10' };
let cluster: InProcessCluster;
let client: Client;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
  client = await connect({ brokers: cluster.brokers });
  await client.admin.createTopic({ name: record.topic, partitions: 1 });
  await client.producer({ transactionalId: 'done' }).transaction((tx) => tx.send(record));
  return async () => {
    await client.close();
    await cluster.close();
  };
});

async function transaction(...args: string[]): Promise<string> {
  const env = { ...process.env, HIGHWATER_BROKERS: cluster.brokers.join(',') };
  const program = packagePath('dist/tools/cli/highwater.cjs');
  return (await promisify(execFile)(process.execPath, [program, 'transaction', ...args], { env }))
    .stdout;
}

describe('highwater transaction', () => {
  it('lists, describes and aborts an open transaction', async () => {
    const stuck = client.producer({ transactionalId: 'stuck' }).transaction(async (tx) => {
      await tx.send(record);
      await expect
        .poll(() => transaction('list'), { timeout: 30_000 })
        .toMatch(/done +committed.*stuck +open/s);
      expect(JSON.parse(await transaction('list', '--unfinished', '--json'))).toMatchObject({
        transactionalId: 'stuck',
        since: expect.any(String) as unknown,
      });
      expect(await transaction('describe', 'stuck')).toContain('ledger/0');
      expect(await transaction('abort', 'stuck')).toContain('Aborted the transaction of "stuck"');
    });
    await expect(stuck).rejects.toMatchObject({ code: 'TRANSACTION_ABORTED' });
  });

  it.each([
    ['abort', 'done', 'INVALID_TRANSACTION_STATE'],
    ['describe', 'absent', 'UNKNOWN_TRANSACTIONAL_ID'],
  ])('%s %s fails with %s', async (command, id, code) => {
    await expect(transaction(command, id)).rejects.toMatchObject({
      code: 1,
      stderr: expect.stringContaining(code) as unknown,
    });
  });
});
