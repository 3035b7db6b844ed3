import { describe, expect, it, onTestFinished } from 'vitest';
import type { PartitionEvent } from '../../../broker/replication/core/effects.ts';
import { ReplicaRuntime } from '../../../broker/replication/replica-runtime.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { type Logger, silentLogger } from '../../../proto/runtime/logger.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';
import { after, clusterOf, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { createManager } from './support/manager-fixture.ts';

/** Replicas that need the timer, each of whose steps takes `stepMs`. */
async function timedReplicas(count: number, stepMs: number) {
  const { world, manager, node, lease } = await createManager();
  const partitions = Array.from({ length: count }, (_, at) =>
    state([2, 1, 3], { partition: partitionNumber(at) }),
  );
  const image = clusterOf(1, 2, 3);
  await world.run(manager.start(image));
  manager.apply(after(image, topicWith(...partitions)));
  await world.run(manager.settled());
  onTestFinished(() => void manager.stop());
  const { clock } = world;
  const spent = { totalMs: 0, longestCallbackMs: 0 };
  const measured = (callback: () => void) => () => {
    const beforeMs = spent.totalMs;
    callback();
    spent.longestCallbackMs = Math.max(spent.longestCallbackMs, spent.totalMs - beforeMs);
  };
  const runtime = new ReplicaRuntime({
    clock: {
      now: () => clock.now() + spent.totalMs,
      wall: () => clock.wall(),
      after: (ms, callback) => clock.after(ms, measured(callback)),
      soon: (callback) => clock.soon(measured(callback)),
    },
    logger: silentLogger,
    streams: node.streams,
    controller: node.controller,
    topicName: () => undefined,
    checkLease: () => undefined,
    onFailure: (error) => {
      throw error;
    },
  });
  lease.check = () => (spent.totalMs += stepMs);
  for (const driver of manager.replicas()) runtime.requestTimer(driver);
  return { world, spent };
}

describe('the timer of ReplicaRuntime', () => {
  it('runs the periodic replica timer less often when a pass over all replicas is slow', async () => {
    const { world, spent } = await timedReplicas(20, 2);
    await world.time.advance(1_000);
    expect(spent.totalMs).toBeGreaterThan(100);
    expect(spent.totalMs).toBeLessThan(300);
  });

  it('lets other work run during a pass over many replicas, and still visits them all', async () => {
    const { world, spent } = await timedReplicas(1_000, 0.125);
    await world.time.advance(1_000);
    expect(spent.totalMs).toBeGreaterThanOrEqual(250);
    expect(spent.longestCallbackMs).toBeLessThan(50);
  });
});

describe('ReplicaRuntime event logging', () => {
  function eventLogger(clock: Clock, logger: Logger) {
    const closable = { close() {} };
    const runtime = new ReplicaRuntime({
      clock,
      logger,
      streams: closable,
      controller: closable,
      topicName: () => 'orders',
    } as never);
    const emit = (event: PartitionEvent['event'], count: number): void => {
      for (let partition = 0; partition < count; partition++)
        runtime.record({ partition } as never, { event } as never);
    };
    return { runtime, emit };
  }

  it('summarizes an event that occurs on thousands of replicas after ten log lines', async () => {
    const time = new VirtualTime();
    const lines: string[] = [];
    let details = 0;
    const logger: Logger = {
      ...silentLogger,
      info: (event, message) => void lines.push(`${event}: ${message}`),
      debug: () => void details++,
    };
    const { runtime, emit } = eventLogger(time.clockFor('broker'), logger);
    emit('became-leader', 5_000);
    emit('stepped-down', 3);
    await time.advance(1_100);
    expect(lines).toHaveLength(10 + 3 + 1);
    expect(details).toBe(4_990);
    expect(lines.at(-1)).toMatch(/^became-leader: This broker .*\(4990 similar/);
    // The next window starts afresh, and closing flushes its summary.
    emit('became-leader', 11);
    runtime.close();
    expect(lines).toHaveLength(14 + 10 + 1);
    expect(lines.at(-1)).toContain('(1 similar');
  });

  it('logs data loss and its summary as warnings, however many ordinary truncations came first', () => {
    const warned: string[] = [];
    const logger: Logger = { ...silentLogger, warn: (event) => void warned.push(event) };
    const { runtime, emit } = eventLogger(new VirtualTime().clockFor('broker'), logger);
    emit('truncated', 50);
    emit('committed-records-truncated', 50);
    runtime.close();
    expect(warned).toEqual(Array.from({ length: 10 + 1 }, () => 'committed-records-truncated'));
  });
});
