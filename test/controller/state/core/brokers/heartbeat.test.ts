import { describe, expect, it } from 'vitest';
import { decideHeartbeat } from '../../../../../controller/state/core/brokers/heartbeat.ts';
import { nodeId } from '../../../../../proto/model/ids.ts';
import { revision } from '../../../../../proto/model/offset.ts';
import { DecisionWorld, rejection, worldWithTopic } from '../../decision-world.ts';

describe('broker heartbeat', () => {
  it('unfences a broker only after it has applied its own registration', () => {
    const world = new DecisionWorld();
    world.commit(world.register(2, 2));
    const epoch = world.broker(2).brokerEpoch;
    expect(world.heartbeat(2, { revision: revision(epoch - 1) }).fenced).toBe(true);
    expect(world.heartbeat(2, { revision: revision(epoch) }).fenced).toBe(false);
    expect(world.broker(2)).toMatchObject({ state: 'active', storedEpoch: epoch });
  });

  it('is rejected for a stale epoch or an unknown broker', () => {
    const world = new DecisionWorld();
    const old = world.broker(2).brokerEpoch;
    world.commit(world.register(2, 2));
    const beat = {
      revision: revision(99),
      wantsShutdown: false,
      storageStamp: 0,
      diskFailing: false,
    };
    const send = (id: number) =>
      rejection(
        decideHeartbeat(
          world.image,
          { ...beat, nodeId: nodeId(id), brokerEpoch: old },
          { ...world.maintenance, renewsStamp: true },
        ),
      );
    expect(send(2).code).toBe('STALE_BROKER_EPOCH');
    expect(send(9).code).toBe('UNKNOWN_BROKER');
  });

  it('records a new data directory stamp only once the broker confirms it', () => {
    const world = new DecisionWorld();
    expect(world.heartbeat(2).nextStorageStamp).toBe(0);
    expect(world.heartbeat(2, {}, true).nextStorageStamp).toBe(1);
    expect(world.broker(2).storageStamp).toBe(0);
    world.heartbeat(2, { storageStamp: 1 });
    expect(world.broker(2).storageStamp).toBe(1);
    world.heartbeat(2, { storageStamp: 0 });
    expect(world.broker(2).storageStamp).toBe(1);
  });

  it('does not unfence a broker whose stamp has gone back, and skips a stamp to tell it', () => {
    const world = new DecisionWorld();
    world.commit(world.register(2, 2, { storageStamp: 5 }));
    const result = world.heartbeat(2, { storageStamp: 4 });
    expect(result).toMatchObject({ fenced: true, nextStorageStamp: 6 });
  });

  it('adopts a higher data directory stamp after the quorum has lost the ones it issued', () => {
    const world = worldWithTopic();
    world.heartbeat(2, { storageStamp: 5 });
    expect(world.heartbeat(2, { storageStamp: 5 }, true).nextStorageStamp).toBe(6);
    world.heartbeat(2, { storageStamp: 6 });
    world.commit(world.register(2, 2, { storageStamp: 5 }));
    expect(world.partition('orders').suspects).toEqual([2]);
  });

  it('reports an active broker as unfenced, with or without a new stamp', () => {
    const world = new DecisionWorld();
    for (const storageStamp of [0, 1])
      expect(world.heartbeat(2, { storageStamp })).toMatchObject({
        fenced: false,
        mayShutDown: false,
      });
  });

  it('fences a broker that reports a failing disk', () => {
    const world = worldWithTopic();
    expect(world.heartbeat(1, { diskFailing: true }).fenced).toBe(true);
    expect(world.partition('orders')).toMatchObject({ leader: undefined, isr: [2, 3] });
    expect(world.heartbeat(1, { diskFailing: true }).fenced).toBe(true);
  });

  it('completes a controlled shutdown once leadership has been transferred', () => {
    const world = worldWithTopic();
    const stop = { wantsShutdown: true };
    expect(world.heartbeat(1, stop)).toMatchObject({ mayShutDown: false, fenced: false });
    expect(world.broker(1).state).toBe('stopping');
    world.settle();
    expect(world.partition('orders').successor).toBe(2);
    world.propose(world.proposal('orders', [1, 2, 3], { transferredTo: nodeId(2) }));
    for (const id of [1, 2, 3]) world.report('orders', id, 1, 10);
    expect(world.partition('orders')).toMatchObject({ leader: 2, isr: [1, 2, 3] });
    expect(world.heartbeat(1, stop)).toMatchObject({ mayShutDown: true, fenced: true });
    expect(world.partition('orders').isr).toEqual([2, 3]);
  });

  it('allows shutdown when the only possible successor is also stopping', () => {
    const world = worldWithTopic();
    world.createTopic('pair', { assignment: [[2, 1].map(nodeId)] });
    expect(world.heartbeat(1, { wantsShutdown: true }).mayShutDown).toBe(false);
    expect(world.heartbeat(2, { wantsShutdown: true }).mayShutDown).toBe(true);
  });

  it('allows shutdown when no other replica can take over', () => {
    const world = new DecisionWorld();
    world.createTopic('alone', { assignment: [[nodeId(1)]] });
    expect(world.heartbeat(1, { wantsShutdown: true }).mayShutDown).toBe(true);
    expect(world.partition('alone')).toMatchObject({ leader: undefined, isr: [], elr: [1] });
  });
});

describe('duplicate-address event', () => {
  const sharedAddressEvents = ({ events }: DecisionWorld) =>
    events.filter(({ kind }) => kind === 'duplicate-address');

  it('is emitted when two active brokers advertise the same address', () => {
    const world = new DecisionWorld();
    world.restart(2, 2);
    expect(sharedAddressEvents(world)).toEqual([]);
    world.restart(2, 3, { port: world.broker(3).port });
    expect(sharedAddressEvents(world)).toMatchObject([
      { subject: 'broker 2', details: { address: 'localhost:9003', other: 3 } },
    ]);
  });

  it('is not emitted when the other broker is fenced', () => {
    const world = new DecisionWorld();
    world.heartbeat(3, { diskFailing: true });
    world.restart(2, 2, { port: world.broker(3).port });
    expect(sharedAddressEvents(world)).toEqual([]);
  });
});
