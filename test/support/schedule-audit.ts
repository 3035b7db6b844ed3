/** A schedule with an occurrence every second, and the check of what it has produced. */
import { ok } from 'node:assert';
import type { Client } from '../../client/index.ts';

export const everySecond = { cron: '* * * * * *', topic: 'jobs', value: 'job', ttlMs: 1_000 };

/** Returns the times of the committed occurrences, and throws if one is repeated or missing. */
export async function auditSchedule(client: Client, topic = everySecond.topic): Promise<number[]> {
  const occurrences: number[] = [];
  for await (const record of client.reader({
    topic,
    from: 'earliest',
    follow: false,
  })) {
    const timeMs = Date.parse(String(record.header('highwater.schedule.time')));
    const stepMs = timeMs - (occurrences.at(-1) ?? timeMs - 1_000);
    ok(
      stepMs === 1_000,
      `${stepMs > 0 ? 'rule skip-only-late-occurrences' : 'rule occurrences-at-most-once'} occurrence ${occurrences.length} is ${stepMs} ms after the one before`,
    );
    occurrences.push(timeMs);
  }
  return occurrences;
}
