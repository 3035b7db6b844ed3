/** Another principal, whose writes and commits must all succeed throughout the sweep. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../../client/index.ts';
import type { Report } from './report.ts';

/** Enough groups to use every coordinator partition. */
const groupCount = 64;
const pauseMs = 200;

/** Works until `signal` aborts, and resolves to the number of records written. */
export async function runBystander(
  client: Client,
  report: Report,
  signal: AbortSignal,
): Promise<number> {
  const producer = client.producer({ acks: 'all' });
  let written = 0;
  while (!signal.aborted) {
    try {
      await producer.send({ topic: 'bystander', value: String(written) });
      written++;
      await client.groups.reset(`bystander-${written % groupCount}`, {
        topic: 'bystander',
        to: 'latest',
      });
    } catch (error) {
      report.fail(`the bystander failed with ${String(error)}`);
    }
    await sleep(pauseMs);
  }
  return written;
}
