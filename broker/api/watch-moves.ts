/** Waits for the watermark or role of replicas to move, for a bounded time. */

import { listenForAbort } from '../../proto/runtime/abort.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Partition } from '../replication/partition.ts';

type Watched = Pick<Partition, 'onceChanged'>;

export interface MoveWatch {
  /** Resolves when the watch is over; nothing is left behind then. */
  readonly over: Promise<void>;
  /** Idempotent. */
  end(): void;
}

/** Over when one of the replicas has moved, the time has passed, the caller has gone, or it is ended. */
export function watchMoves(
  replicas: readonly Watched[],
  clock: Clock,
  ms: number,
  signal?: AbortSignal,
): MoveWatch {
  let resolve = (): void => {};
  const over = new Promise<void>((given) => {
    resolve = given;
  });
  const end = (): void => {
    for (const stop of stops.splice(0)) stop();
    timer.cancel();
    signal?.removeEventListener('abort', end);
    resolve();
  };
  const stops = replicas.map((replica) => replica.onceChanged(end));
  const timer = clock.after(ms, end);
  if (signal !== undefined) listenForAbort(signal, end);
  return { over, end };
}
