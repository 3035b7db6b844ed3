/** Waiting until this broker's image of the metadata has come as far as a revision. */
import { controlMethods } from '../../proto/link/control-methods.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Revision } from '../../proto/model/offset.ts';
import { listenForAbort } from '../../proto/runtime/abort.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { ActiveController } from './active-controller.ts';
import { brokerStops, type MetadataSource } from './metadata-source.ts';

interface Watching {
  readonly source: MetadataSource;
  readonly clock: Clock;
}

/**
 * Resolves once the image has everything that was committed before the call: the controller is asked after it, so
 * whatever was answered to anybody before is at or below what it tells.
 */
export async function awaitCommitted(
  options: Watching & { readonly controller: ActiveController },
  deadlineMs: number,
  signal: AbortSignal,
): Promise<void> {
  const { clock, controller } = options;
  const giveUpMs = clock.now() + deadlineMs * 0.9;
  const { revision } = await controller.call(controlMethods.readCommitted, {}, deadlineMs, signal);
  await awaitRevision(options, revision, giveUpMs, signal);
}

/**
 * Rejects with STALE_METADATA if the revision has not arrived by then, with SHUTTING_DOWN once it cannot. Where a
 * caller names the revision the wait has to end with its `signal`: nothing else bounds the calls that were given up.
 */
export function awaitRevision(
  { source, clock }: Watching,
  wanted: Revision,
  giveUpMs: number,
  signal?: AbortSignal,
): Promise<void> {
  if (source.image.revision >= wanted) return Promise.resolve();
  if (source.isOver) return Promise.reject(brokerStops());
  if (signal?.aborted === true) return Promise.reject(signal.reason);
  return new Promise((resolve, reject) => {
    const end = (error?: unknown): void => {
      stop();
      timer.cancel();
      signal?.removeEventListener('abort', onAbort);
      if (error === undefined) resolve();
      else reject(error);
    };
    const onAbort = (): void => end(signal?.reason);
    const stop = source.watch(() => {
      if (source.image.revision >= wanted) end();
      else if (source.isOver) end(brokerStops());
    });
    const timer = clock.after(Math.max(0, giveUpMs - clock.now()), () => {
      const facts = { revision: source.image.revision, minRevision: wanted };
      const text = 'the revision asked for has not arrived here';
      end(new HighwaterError('STALE_METADATA', text, { facts }));
    });
    if (signal !== undefined) listenForAbort(signal, onAbort);
  });
}
