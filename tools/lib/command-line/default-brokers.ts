/**
 * Where commands connect unless they are told otherwise. They fall back to the other nodes of
 * `highwater dev`, so that they keep working while its first node is down.
 *
 * Those ports may belong to anything else. So a client only ever gets one of these addresses, and
 * the search for it sends no credentials and stops at the first answer of any kind.
 */

import type { ClientRuntime } from '../../../client/connection/connection-pool.ts';
import { waitForCallback } from '../../../client/waiting.ts';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import { revision } from '../../../proto/model/offset.ts';

/** The default address of `highwater server`, and of the first node of `highwater dev`. */
export const defaultBroker = '127.0.0.1:9092';
export const defaultBrokers: readonly string[] = [
  defaultBroker,
  '127.0.0.1:9095',
  '127.0.0.1:9098',
];

/** Returns the first address that neither refuses the connection nor stays silent for `timeoutMs`. */
export async function firstToAnswer(
  runtime: ClientRuntime,
  addresses: readonly string[],
  options: { readonly timeoutMs: number; readonly signal: AbortSignal },
): Promise<string | undefined> {
  for (const address of addresses) if (await answers(runtime, address, options)) return address;
  return undefined;
}

/** A denial or a protocol error is an answer too: something is there, and the user must hear of it. */
async function answers(
  { clock, connector }: ClientRuntime,
  address: string,
  { timeoutMs, signal }: { readonly timeoutMs: number; readonly signal: AbortSignal },
): Promise<boolean> {
  const channel = connector.connect(address, 'control');
  const deadlineMs = clock.now() + timeoutMs;
  let isRefused = false;
  try {
    const isInTime = await waitForCallback({ clock, deadlineMs, signal }, (end) => {
      const stream = channel.stream(metadataService.watchMetadata, {
        onMessage: end,
        onClose(error) {
          isRefused = error?.message.includes('ECONNREFUSED') === true;
          end();
        },
      });
      stream.send({ revision: revision(0), topics: [], acceptsChunks: true });
      return () => stream.cancel();
    });
    return isInTime && !isRefused;
  } finally {
    await channel.close();
  }
}
