/** The ways out of a full session pool work while it is full (rule administration-has-room). */
import { describe, expect, it } from 'vitest';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { revision } from '../../../proto/model/offset.ts';
import type { StreamMethod } from '../../../proto/runtime/rpc.ts';
import { commands } from '../../../tools/cli/command-table.ts';
import { exitCodes } from '../../../tools/lib/command-line/command.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { connectClient, startCluster } from './setup.ts';

const slow = { tags: 'slow' } as const;
const longNames = Array.from({ length: 1_000 }, (_, at) => String(at).padEnd(249, 'x'));

/** Starts brokers with the smallest pools, and opens watches on each until it refuses the smallest one. */
async function startFull(brokers: number, usesAcls = false) {
  const roles = Array.from({ length: brokers }, () => 'broker,controller' as const);
  const { world, cluster, client } = await startCluster(roles, 3_000, { usesAcls });
  const run = <Value>(work: Promise<Value>) => world.time.complete(work, 60_000);
  await run(client.admin.quotas.setCapacity(64 * 2 ** 20));
  await world.time.advance(500);
  const { connector } = cluster.clientRuntime('services');
  /** Resolves to the refusal, or to undefined if the stream stays open. */
  const open = <Request>(
    method: StreamMethod<Request, unknown>,
    address: string,
    request: Request,
  ) =>
    run(
      new Promise<HighwaterError | undefined>((resolve) =>
        connector
          .connect(address, 'watch')
          .stream(method, { onMessage: () => resolve(undefined), onClose: resolve }, {})
          .send(request),
      ),
    );
  const watch = (address: string, topics: string[]) =>
    open(metadataService.watchMetadata, address, {
      revision: revision(0),
      topics,
      acceptsChunks: false,
    });
  for (const address of cluster.addresses)
    for (const topics of [longNames, []]) while ((await watch(address, topics)) === undefined);
  let count = 0;
  const shell = {
    addresses: [...cluster.addresses],
    clientRuntime: () => cluster.clientRuntime(`shell-${count++}`),
    run,
  };
  const highwater = async (line: string) => {
    const command = await commands.find(({ name }) => line.startsWith(name))?.load();
    if (command === undefined) throw new Error(`unknown command: ${line}`);
    return runSimulated(shell, command, line.split(' ').slice(2).join(' '));
  };
  const refusals = async () => {
    const found = [];
    for (const address of cluster.addresses) found.push((await watch(address, []))?.code);
    return new Set(found);
  };
  return { world, cluster, client, run, open, highwater, refusals };
}

describe('while the session pool is full', () => {
  it('an operator without credentials can see that, and raise the capacity', async () => {
    const { world, cluster, run, highwater, refusals } = await startFull(1);
    // Services that connect meanwhile take nothing from the operator.
    for (let count = 0; count < 3; count++) await run(connectClient(cluster));
    const health = await highwater('cluster health');
    expect(health.code).toBe(exitCodes.checkFailed);
    expect(health.out).toMatch(/sessions.*highwater quota capacity/);
    expect((await highwater('quota usage')).out).toMatch(/anonymous +sessions/);
    expect((await highwater('cluster events')).code).toBe(0);
    expect(await refusals()).toEqual(new Set(['OVERLOADED']));
    expect((await highwater('quota capacity --heap 1GiB')).code).toBe(0);
    await world.time.advance(2_000);
    expect(await refusals()).toEqual(new Set([undefined]));
    expect((await highwater('cluster health')).code).toBe(0);
  });

  it(
    'on every broker, an operator whose own clients fill its share can raise its quota',
    slow,
    async () => {
      const { world, highwater, refusals } = await startFull(3, true);
      expect((await highwater('quota set operator --state 1')).code).toBe(0);
      expect((await highwater('cluster health')).out).toContain('highwater quota set --state');
      expect((await highwater('cluster events')).code).toBe(0);
      expect((await highwater('quota set operator --state 80')).code).toBe(0);
      await world.time.advance(500);
      expect(await refusals()).toEqual(new Set([undefined]));
    },
  );

  it(
    'a new client follows the metadata, and counts as connected once its watch has room',
    slow,
    async () => {
      const { world, cluster, client, run } = await startFull(1);
      const late = await run(connectClient(cluster));
      await run(client.admin.createTopic({ name: 'orders', partitions: 1 }));
      await world.time.advance(3_000);
      expect(late.context.metadata.view.topicsByName.has('orders')).toBe(true);
      expect(late.outage).toMatchObject({ code: 'OVERLOADED' });
      await run(late.admin.quotas.setCapacity(2 ** 30));
      await world.time.advance(3_000);
      expect(late.outage).toBeUndefined();
    },
  );

  it('the reserve for administrative streams is limited too', slow, async () => {
    const { open } = await startFull(1);
    const { watchEvents } = adminService;
    const request = { ...watchEvents.request.decode(Buffer.alloc(0)), follow: true };
    for (let count = 0; count < limits.maxReservedStreams; count++)
      expect(await open(watchEvents, 'host-1:9092', request)).toBeUndefined();
    expect(await open(watchEvents, 'host-1:9092', request)).toMatchObject({ code: 'OVERLOADED' });
  });
});
