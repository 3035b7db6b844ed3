/** An attempt to delete or reset a group is held up on its way, and arrives after a later one was answered. */
import { expect, it } from 'vitest';
import { type Client, openClient } from '../../../client/client.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { RpcChannel } from '../../../proto/ports/rpc.ts';
import { runningCluster } from './calm-cluster.ts';

type Change = (groups: Client['groups']) => Promise<unknown>;

const resetTo =
  (offset: bigint): Change =>
  (groups) =>
    groups.reset('g', { topic: 't', to: { offset } });
const remove: Change = (groups) => groups.delete('g');

/** Resolves to what the group has in the end. The first attempt of `late` is with a proxy when its connection breaks. */
async function overtaken(before: Change | undefined, late: Change, next: Change) {
  const { world, cluster, client } = await runningCluster(['controller', 'broker'], 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  for (const value of 'abc') await run(client.producer().send({ topic: 't', value }));
  await run(before?.(client.groups) ?? Promise.resolve());

  const machine = cluster.clientMachine('operator');
  const proxy = cluster.clientMachine('proxy').connector.connect('host-2:9092', 'control');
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
        void proxy.unary(method, request, { deadlineMs: options.deadlineMs });
        return Promise.reject(
          new HighwaterError('CONNECTION_LOST', 'reset', { outcome: 'maybe-written' }),
        );
      },
    };
  };
  const brokers = cluster.addresses;
  const operator = await run(openClient({ ...machine, connector: { connect } }, { brokers }));
  await run(proxy.unary(groupService.findCoordinator, { group: 'g' }, { deadlineMs: 9_000 }));
  await run(late(operator.groups));
  await run(next(operator.groups));
  cluster.rpc.release('proxy', 'host-2');
  await world.time.advance(1_000);
  return (await run(client.groups.describe('g'))).partitions;
}

it.each([
  ['a deletion does not delete the group that is made next', resetTo(1n), remove],
  ['nor does one that found no group', undefined, remove],
  ['a reset does not take back the next', undefined, resetTo(1n)],
])('%s', async (_, before, late) => {
  expect(await overtaken(before, late, resetTo(2n))).toMatchObject([{ committed: 2n }]);
});
