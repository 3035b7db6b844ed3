/** An attempt to delete or reset a group, or to commit, is held up on its way, and arrives after a later one was answered. */
import { expect, it } from 'vitest';
import { type Client, openClient } from '../../../client/client.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { RpcChannel } from '../../../proto/runtime/rpc.ts';
import { nextRecord } from '../../client/support/records.ts';
import { startCluster } from '../scenarios/setup.ts';

type Change = (groups: Client['groups']) => Promise<unknown>;

const resetTo =
  (offset: bigint): Change =>
  (groups) =>
    groups.reset('g', { topic: 't', to: { offset } });
const remove: Change = (groups) => groups.delete('g');

/** The first change of a group that `operator` sends is with a proxy when its connection breaks, until `arrived`. */
async function behindProxy() {
  const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  for (const value of 'abc') await run(client.producer().send({ topic: 't', value }));

  const machine = cluster.clientRuntime('operator');
  const proxy = cluster.clientRuntime('proxy').connector.connect('host-2:9092', 'control');
  let isHeld = false;
  const connect = (address: string, purpose: string): RpcChannel => {
    const channel = machine.connector.connect(address, purpose);
    return {
      address,
      stream: (...given) => channel.stream(...given),
      close: () => channel.close(),
      unary(method, request, options) {
        if (isHeld || !/DeleteGroup|CommitOffsets/.test(method.path))
          return channel.unary(method, request, options);
        isHeld = true;
        cluster.rpc.hold('proxy', 'host-2');
        proxy.unary(method, request, { deadlineMs: options.deadlineMs }).catch(() => undefined);
        return Promise.reject(
          new HighwaterError('CONNECTION_LOST', 'reset', { outcome: 'maybe-written' }),
        );
      },
    };
  };
  const brokers = cluster.addresses;
  const operator = await run(openClient({ ...machine, connector: { connect } }, { brokers }));
  await run(proxy.unary(groupService.findCoordinator, { group: 'g' }, { deadlineMs: 9_000 }));
  /** Resolves to what the group has in the end. */
  const arrived = async () => {
    cluster.rpc.release('proxy', 'host-2');
    await world.time.advance(1_000);
    return (await run(client.groups.describe('g'))).partitions;
  };
  return { run, client, operator, arrived };
}

it.each([
  ['a deletion does not delete the group that is made next', resetTo(1n), remove],
  ['nor does one that found no group', undefined, remove],
  ['a reset does not take back the next', undefined, resetTo(1n)],
])('%s', async (_, before, late) => {
  const { run, client, operator, arrived } = await behindProxy();
  await run(before?.(client.groups) ?? Promise.resolve());
  await run(late(operator.groups));
  await run(resetTo(2n)(operator.groups));
  expect(await arrived()).toMatchObject([{ committed: 2n }]);
});

it('a commit of a member does not take back its next', async () => {
  const { run, client, operator, arrived } = await behindProxy();
  await run(resetTo(0n)(client.groups));
  const consumer = operator.consumer({ group: 'g', topics: ['t'] });
  const records = consumer[Symbol.asyncIterator]();
  for (const _ of 'ab') await run(consumer.commit(await run(nextRecord(records))));
  expect(await arrived()).toMatchObject([{ committed: 2n }]);
});
