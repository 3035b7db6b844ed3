/** Controls `deployed-clients-process.ts`, the load of the tests of the deployment files. */
import { expect } from 'vitest';
import type { RecordedProcess } from './recorded-process.ts';

/** The command, which runs in the repository's root. */
export const clientsCommand = ['node', 'test/support/deployed-clients-process.ts'];

/** Waits until each client has written to every partition again. */
export async function expectProgress(processes: readonly RecordedProcess[]): Promise<void> {
  await Promise.all(
    processes.map(async (clients) => {
      const start = clients.output.length;
      const hasSent = (client: string) => clients.output.includes(`${client} sent`, start);
      await expect
        .poll(() => clients.child.exitCode ?? ['highwater', 'kafkajs'].every(hasSent), {
          timeout: 120_000,
        })
        .not.toBe(false);
      expect(clients.child.exitCode, clients.output.slice(-3_000)).toBeNull();
    }),
  );
}

/** Stops the writes, expects that no acknowledged record is missing, and returns a summary. */
export async function expectNothingLost(clients: RecordedProcess): Promise<string> {
  clients.child.stdin.end();
  return (await clients.succeeded()).match(/.* records, slowest .*/g)?.join('\n') ?? '';
}
