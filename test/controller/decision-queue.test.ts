import { expect, it } from 'vitest';
import { DecisionQueue } from '../../controller/decision-queue.ts';
import { decided } from '../../controller/state/core/decision.ts';
import { createFences } from '../../controller/state/core/fencing.ts';
import { decideHeartbeat } from '../../controller/state/core/heartbeat.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { record } from '../../proto/metadata/records.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { nodeId, storageId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits.ts';
import { brokerEpoch, revision } from '../../proto/model/offset.ts';
import { uuid } from '../proto/metadata/metadata-builders.ts';
import { VirtualTime } from '../support/runtime/virtual-time.ts';
import { loneController } from './lone-controller.ts';

/** A broker registers again with each start: that one may be known only to a later controller. */
function heartbeatOf(epoch: number) {
  const from = { nodeId: nodeId(1), brokerEpoch: brokerEpoch(epoch), revision: revision(0) };
  const request = { ...from, wantsShutdown: false, storageStamp: 0, diskFailing: false };
  return (image: MetadataImage) =>
    decideHeartbeat(image, request, {
      fences: createFences(1),
      rounds: { open: new Map() },
      moves: { inFlight: new Map() },
      renewsStamp: false,
    });
}

it('a controller that a majority no longer confirms refuses nothing by what it knows', async () => {
  const { ground } = loneController();
  const known = new DecisionQueue(ground).decide(heartbeatOf(7));
  await expect(known).rejects.toMatchObject({ code: 'STALE_BROKER_EPOCH' });

  const deposed = new HighwaterError('NOT_CONTROLLER', 'another one leads');
  const former = new DecisionQueue(
    Object.assign(ground, { confirm: () => Promise.reject(deposed) }),
  );
  const asked = [former.decide(heartbeatOf(7)), former.decide(heartbeatOf(1))];
  await expect(asked[0]).rejects.toMatchObject({ code: 'NOT_CONTROLLER' });
  expect(await asked[1]).toMatchObject({ response: { fenced: true } });
});

it('large changes that come at once are not refused for their size together', async () => {
  const { ground } = loneController();
  const propose = ground.propose.bind(ground);
  const overloaded = new HighwaterError('OVERLOADED', 'too many changes wait for the quorum');
  const asQuorum = (data: Uint8Array): Promise<number> =>
    data.length > limits.maxQuorumPendingBytes ? Promise.reject(overloaded) : propose(data);
  const queue = new DecisionQueue(Object.assign(ground, { propose: asQuorum }));
  const host = 'x'.repeat(limits.maxQuorumPendingBytes / 8);
  const voter = {
    nodeId: nodeId(1),
    storageId: storageId(uuid(1)),
    host,
    port: 1,
    isLearner: false,
  };
  const large = () => decided('done', [record('votersChanged', { voters: [voter] })]);
  const answers = await Promise.all(Array.from({ length: 10 }, () => queue.decide(large)));
  expect(answers.map(({ response }) => response)).toEqual(answers.map(() => 'done'));
});

it('a change may have any number of records and events', async () => {
  const { machine, ground } = loneController();
  const stamped = { nodeId: nodeId(1), brokerEpoch: brokerEpoch(1), storageStamp: 7 };
  const event = { kind: 'broker-fenced', subject: 'broker 1', reason: '', evidence: {} } as const;
  const many = 200_000;
  const records = Array.from({ length: many }, () => record('brokerStamped', stamped));
  const events = Array.from({ length: many }, () => event);
  await new DecisionQueue(ground).decide(() => decided('done', records, events));
  expect(machine.image.brokers.get(nodeId(1))?.storageStamp).toBe(7);
});

it('a decision that fails, or that no node would apply, takes none with it that waited beside it', async () => {
  const { machine, ground } = loneController();
  const queue = new DecisionQueue(ground);
  const stamp = (node: number, storageStamp: number) => () => {
    const stamped = { nodeId: nodeId(node), brokerEpoch: brokerEpoch(1), storageStamp };
    return decided('done', [record('brokerStamped', stamped)]);
  };
  const failing = () => {
    throw new Error('a defect');
  };
  const decisions = [stamp(1, 1), stamp(1, 2), failing, stamp(9, 3), stamp(1, 4)];
  const outcomes = decisions.map((decision) =>
    queue.decide(decision).then(
      ({ response }) => response,
      ({ code }: HighwaterError) => code,
    ),
  );
  expect(await Promise.all(outcomes)).toEqual(['done', 'done', 'INTERNAL', 'INTERNAL', 'done']);
  expect(machine.image.brokers.get(nodeId(1))?.storageStamp).toBe(4);
});

it('slow decisions for clients leave the event loop to others, and a heartbeat passes them (F36)', async () => {
  const time = new VirtualTime();
  const order: string[] = [];
  // Virtual time stands still while code runs: here each decision takes a whole turn.
  const clock = {
    now: () => order.length * limits.rpcTimeSliceMs,
    soon: (callback: () => void) => time.clock.soon(callback),
  };
  const queue = new DecisionQueue(Object.assign(loneController().ground, { clock }));
  const noted = (who: string) => () => decided(order.push(who));
  clock.soon(() => void queue.decide(noted('heartbeat')));
  const asked = Array.from({ length: 3 }, () => queue.decideForClient(noted('client')));
  await time.advance(1);
  await Promise.all(asked);
  expect(order).toEqual(['client', 'heartbeat', 'client', 'client']);
});

it('the replay of a decision counts too: that of a deletion goes through every partition (F36)', async () => {
  const time = new VirtualTime();
  let nowMs = 0;
  const clock = { now: () => nowMs, soon: (callback: () => void) => time.clock.soon(callback) };
  const queue = new DecisionQueue(Object.assign(loneController().ground, { clock }));
  const stamped = { nodeId: nodeId(1), brokerEpoch: brokerEpoch(1) };
  const slowToReplay = (storageStamp: number) => () => ({
    ...decided('done'),
    get records() {
      nowMs += limits.rpcTimeSliceMs;
      return [record('brokerStamped', { ...stamped, storageStamp })];
    },
  });
  const asked = [1, 2, 3].map((stamp) => queue.decideForClient(slowToReplay(stamp)));
  const answers = await time.complete(Promise.all(asked), 1_000);
  expect(new Set(answers.map((one) => one.revision)).size).toBe(3);
});
