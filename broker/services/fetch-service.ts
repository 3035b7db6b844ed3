/** Reads: one answer after a bounded wait, and a stream. */
import {
  type FetchRequest,
  type FetchResponse,
  fetchService,
} from '../../proto/generated/highwater/v1/fetch.ts';
import { limits } from '../../proto/model/limits.ts';
import type { Clock } from '../../proto/ports/clock.ts';
import type { RpcRegistry } from '../../proto/ports/rpc.ts';
import { listenForAbort } from '../../proto/rpc/call/abort-listener.ts';
import type { Authorizer, Principal } from '../access/authorizer.ts';
import type { Traffic } from '../metrics/traffic.ts';
import type { PartitionDriver } from '../replication/partition-driver.ts';
import { FetchStream } from './fetch-stream.ts';
import { Gathered } from './gathered.ts';
import type { HostedPartitions } from './hosted.ts';
import type { LeadershipProof } from './leadership-proof.ts';
import { registerListOffsets } from './list-offsets.ts';
import { openReader } from './partition-reader.ts';
import { UnsentReads, type UnsentShare } from './unsent-reads.ts';

const waitMsMax = 60_000;

export interface FetchServiceOptions {
  readonly partitions: HostedPartitions;
  readonly authorizer: Authorizer;
  readonly clock: Clock;
  readonly traffic: Traffic;
  readonly proof: LeadershipProof;
}

/** Registers `Fetch`, `FetchStream` and `ListOffsets`. */
export function registerFetch(registry: RpcRegistry, options: FetchServiceOptions): void {
  const { authorizer } = options;
  const unsent = new UnsentReads(limits.readUnsentBytesMax);
  registry.unary(fetchService.fetch, (request, context) => {
    const principal = authorizer.principalOf(context);
    const share = unsent.share();
    return fetchOnce({ ...options, principal, share }, request, context.signal).finally(() =>
      share.release(),
    );
  });
  registry.stream(fetchService.fetchStream, (stream, context) => {
    const principal = authorizer.principalOf(context);
    return new FetchStream(stream, { ...options, principal, unsent }).handlers;
  });
  registerListOffsets(registry, options);
}

/** Reads what is there; waits for more until the minimum or the time is reached, or the caller has gone. */
async function fetchOnce(
  options: FetchServiceOptions & { readonly principal: Principal; readonly share: UnsentShare },
  request: FetchRequest,
  signal: AbortSignal,
): Promise<FetchResponse> {
  const level = request.level === 'unspecified' ? 'session' : request.level;
  const opened = request.partitions.map((read) =>
    openReader(options.partitions, read, { level, proof: options.proof }),
  );
  const gathered = new Gathered(request, opened, options.share);
  for (const { topic } of gathered.readers)
    options.authorizer.authorize(options.principal, 'consume', { kind: 'topic', name: topic.name });
  const replicas = gathered.readers.map((reader) => reader.replica);
  const deadlineMs = options.clock.now() + Math.min(request.maxWaitMs, waitMsMax);
  for (;;) {
    // From before the reading on: a replica may move while the disk is read for another.
    const watch = watchMoves(options.clock, replicas, deadlineMs, signal);
    try {
      await gathered.gather(signal);
      if (gathered.isEnough || options.clock.now() >= deadlineMs) break;
      await watch.movedOrLate;
    } finally {
      watch.stop();
    }
  }
  options.traffic.fetched(gathered.bytes);
  return gathered.response();
}

/** Resolves when one of the replicas has moved, at the deadline, or when the caller has gone. */
function watchMoves(
  clock: Clock,
  replicas: readonly PartitionDriver[],
  deadlineMs: number,
  signal: AbortSignal,
): { readonly movedOrLate: Promise<void>; stop(): void } {
  let finish = (): void => {};
  const movedOrLate = new Promise<void>((resolve) => {
    finish = () => resolve();
  });
  const timer = clock.after(Math.max(0, deadlineMs - clock.now()), finish);
  listenForAbort(signal, finish);
  const stops = replicas.map((replica) => replica.onceMoved(finish));
  const stop = (): void => {
    for (const one of stops) one();
    timer.cancel();
    signal.removeEventListener('abort', finish);
  };
  return { movedOrLate, stop };
}
