import { setTimeout } from 'node:timers/promises';
import { describe, expect, it, onTestFinished } from 'vitest';
import { monitorTicks, type TickStats } from '../../../broker/metrics/tick-monitor.ts';
import { attributeActivity, beginActivity, keepActivity } from '../../../proto/runtime/activity.ts';
import { type LogFields, silentLogger } from '../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { endOfTick } from '../../../proto/runtime/tick.ts';

/** Monitors the real event loop with clocks that only `work` advances. */
function monitored() {
  const time = { now: 0, cpu: 0 };
  const lines: object[] = [];
  const stats: TickStats = { maxCpuMs: 0, longTicks: new Map() };
  const at = (level: string) => (_event: string, _message: string, fields?: LogFields) =>
    void lines.push({ level, ...fields });
  const logger = { ...silentLogger, info: at('info'), warn: at('warn') };
  onTestFinished(
    monitorTicks(logger, stats, { now: () => time.now, idle: () => 0, cpu: () => time.cpu }),
  );
  const work = (cpuMs: number, durationMs = cpuMs): void => {
    time.cpu += cpuMs;
    time.now += durationMs;
  };
  return { lines, stats, work };
}

const nextTick = (): Promise<void> => endOfTick(nodeClock);

describe('the tick monitor', () => {
  it('blames a long tick on the operation and principal that took most of it', async () => {
    const { lines, stats, work } = monitored();
    for (let count = 0; count < 5; count++) {
      beginActivity('Kafka/DescribeGroups');
      work(90);
      attributeActivity('shop');
    }
    beginActivity('Kafka/Produce', 'hr');
    work(150);
    await nextTick();
    expect(lines).toMatchObject([
      {
        level: 'warn',
        operation: 'Kafka/DescribeGroups',
        principal: 'shop',
        cpuMs: 600,
        operationMs: 450,
      },
    ]);
    expect(stats).toEqual({ maxCpuMs: 600, longTicks: new Map([['Kafka/DescribeGroups', 1]]) });
  });

  it('ignores sliced work, and time in which the process did not run', async () => {
    const { lines, stats, work } = monitored();
    for (const durationMs of [60, 60, 60, 5_000]) {
      work(60, durationMs);
      await nextTick();
    }
    expect(lines).toEqual([]);
    expect(stats.maxCpuMs).toBe(60);
  });

  it('follows an operation across slices and waits, but not into unrelated callbacks', async () => {
    const { lines, work } = monitored();
    beginActivity('compaction');
    await nextTick();
    await keepActivity(setTimeout(0));
    work(200);
    await nextTick();
    await setTimeout(0);
    work(300);
    await nextTick();
    expect(lines).toMatchObject([
      { level: 'info', operation: 'compaction', cpuMs: 200 },
      { operation: 'other', cpuMs: 300 },
    ]);
  });
});
