import { describe, expect, it } from 'vitest';
import { createFences } from '../../../controller/state/core/brokers/fencing.ts';
import { decideHeartbeat } from '../../../controller/state/core/brokers/heartbeat.ts';
import { decided } from '../../../controller/state/core/decision.ts';
import { DecisionQueue } from '../../../controller/state/decision-queue.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { record } from '../../../proto/metadata/records.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId, storageId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { brokerEpoch, revision } from '../../../proto/model/offset.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';
import { uuid } from '../../proto/metadata/metadata-builders.ts';
import { loneController } from '../lone-controller.ts';

/** A heartbeat from broker 1. A higher epoch may be known only to a newer controller. */
function heartbeatOf(epoch: number) {
  const from = { nodeId: nodeId(1), brokerEpoch: brokerEpoch(epoch), revision: revision(0) };
  const request = { ...from, wantsShutdown: false, storageStamp: 0, diskFailing: false };
  return (image: MetadataImage) =>
    decideHeartbeat(image, request, {
      fences: createFences(1),
      elections: { open: new Map() },
      transfers: { inFlight: new Map(), full: new Set<never>() },
      renewsStamp: false,
    });
}

describe('controller request queue', () => {
  it('returns NOT_CONTROLLER instead of a rejection when leadership cannot be confirmed', async () => {
    const { log } = loneController();
    const known = new DecisionQueue(log).decide(heartbeatOf(7));
    await expect(known).rejects.toMatchObject({ code: 'STALE_BROKER_EPOCH' });

    const deposed = new HighwaterError('NOT_CONTROLLER', 'another one leads');
    const former = new DecisionQueue(
      Object.assign(log, { confirm: () => Promise.reject(deposed) }),
    );
    const pending = [former.decide(heartbeatOf(7)), former.decide(heartbeatOf(1))];
    await expect(pending[0]).rejects.toMatchObject({ code: 'NOT_CONTROLLER' });
    expect(await pending[1]).toMatchObject({ response: { fenced: true } });
  });

  it('splits concurrent large changes into entries that the quorum accepts', async () => {
    const { log } = loneController();
    const propose = log.propose.bind(log);
    const overloaded = new HighwaterError('OVERLOADED', 'too many changes wait for the quorum');
    const asQuorum = (data: Uint8Array): Promise<number> =>
      data.length > limits.maxQuorumPendingBytes ? Promise.reject(overloaded) : propose(data);
    const queue = new DecisionQueue(Object.assign(log, { propose: asQuorum }));
    const host = 'x'.repeat(limits.maxQuorumPendingBytes / 8);
    const voter = {
      nodeId: nodeId(1),
      storageId: storageId(uuid(1)),
      host,
      port: 1,
      isLearner: false,
    };
    const large = () => decided('done', [record('votersChanged', { voters: [voter] })]);
    const results = await Promise.all(Array.from({ length: 10 }, () => queue.decide(large)));
    expect(results.map(({ response }) => response)).toEqual(results.map(() => 'done'));
  });

  it('commits a change with 200,000 records and events', { tags: 'slow' }, async () => {
    const { stateMachine, log } = loneController();
    const stamped = { nodeId: nodeId(1), brokerEpoch: brokerEpoch(1), storageStamp: 7 };
    const event = { kind: 'broker-fenced', subject: 'broker 1', reason: '', details: {} } as const;
    const many = 200_000;
    const records = Array.from({ length: many }, () => record('brokerStamped', stamped));
    const events = Array.from({ length: many }, () => event);
    await new DecisionQueue(log).decide(() => decided('done', records, events));
    expect(stateMachine.image.brokers.get(nodeId(1))?.storageStamp).toBe(7);
  });

  it('commits the rest of a batch when one decision throws or produces invalid records', async () => {
    const { stateMachine, log } = loneController();
    const queue = new DecisionQueue(log);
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
    expect(stateMachine.image.brokers.get(nodeId(1))?.storageStamp).toBe(4);
  });

  it('lets a broker heartbeat overtake a series of slow admin requests', async () => {
    const time = new VirtualTime();
    const order: string[] = [];
    // Virtual time does not advance while code runs, so charge a tick's budget per decision.
    const clock = {
      now: () => order.length * limits.tickBudgetMs,
      soon: (callback: () => void) => time.clock.soon(callback),
    };
    const queue = new DecisionQueue(Object.assign(loneController().log, { clock }));
    const recordAs = (label: string) => () => decided(order.push(label));
    clock.soon(() => void queue.decide(recordAs('heartbeat')));
    const pending = Array.from({ length: 3 }, () => queue.decideForClient(recordAs('client')));
    await time.advance(1);
    await Promise.all(pending);
    expect(order).toEqual(['client', 'heartbeat', 'client', 'client']);
  });

  it('counts the time spent applying an admin request when deciding to yield to the event loop', async () => {
    const time = new VirtualTime();
    let nowMs = 0;
    const clock = { now: () => nowMs, soon: (callback: () => void) => time.clock.soon(callback) };
    const queue = new DecisionQueue(Object.assign(loneController().log, { clock }));
    const stamped = { nodeId: nodeId(1), brokerEpoch: brokerEpoch(1) };
    const slowToReplay = (storageStamp: number) => () => ({
      ...decided('done'),
      get records() {
        nowMs += limits.tickBudgetMs;
        return [record('brokerStamped', { ...stamped, storageStamp })];
      },
    });
    const pending = [1, 2, 3].map((stamp) => queue.decideForClient(slowToReplay(stamp)));
    const results = await time.complete(Promise.all(pending), 1_000);
    expect(new Set(results.map((result) => result.revision)).size).toBe(3);
  });
});
