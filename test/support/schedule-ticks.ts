/** A schedule with a tick every second, and the check of what it has produced. */
import { ok } from 'node:assert';
import type { Client } from '../../client/index.ts';

export const everySecond = { cron: '* * * * * *', topic: 'ticks', value: 'tick', ttlMs: 1_000 };

/** Returns the times of the committed ticks, and throws if one is repeated or missing. */
export async function auditTicks(client: Client): Promise<number[]> {
  const ticks: number[] = [];
  for await (const record of client.reader({
    topic: everySecond.topic,
    from: 'earliest',
    follow: false,
  })) {
    const tickMs = Date.parse(String(record.header('highwater.schedule.time')));
    const stepMs = tickMs - (ticks.at(-1) ?? tickMs - 1_000);
    ok(
      stepMs === 1_000,
      `${stepMs > 0 ? 'S84' : 'S83'} tick ${ticks.length} is ${stepMs} ms after the one before`,
    );
    ticks.push(tickMs);
  }
  return ticks;
}
