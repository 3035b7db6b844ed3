/** Reads: one answer after a bounded wait, and a stream. */
import {
  type FetchRequest,
  type FetchResponse,
  fetchService,
  type ReadLevel,
} from '../../proto/generated/highwater/v1/fetch.ts';
import { limits } from '../../proto/model/limits.ts';
import { ConnectionLoad } from '../../proto/rpc/connection-load.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { RpcCallContext, RpcRegistry } from '../../proto/runtime/rpc.ts';
import { yieldToEventLoop } from '../../proto/runtime/time-slicing.ts';
import type { TrafficStats } from '../observability/metrics/traffic.ts';
import type { Authorizer, Principal } from '../security/authorizer.ts';
import { FetchStream } from './fetch-stream.ts';
import { Gathered } from './gathered.ts';
import type { HostedPartitions } from './hosted.ts';
import { type Prover, proverUntil } from './leadership-proof.ts';
import { registerListOffsets } from './list-offsets.ts';
import { openReader } from './partition-reader.ts';
import { UnsentReads, type UnsentShare } from './unsent-reads.ts';
import { watchMoves } from './watch-moves.ts';

const waitMsMax = 60_000;

export interface FetchServiceOptions {
  readonly partitions: HostedPartitions;
  readonly authorizer: Authorizer;
  readonly clock: Clock;
  readonly traffic: TrafficStats;
  readonly proof: Prover;
}

/** Registers `Fetch`, `FetchStream` and `ListOffsets`. */
export function registerFetch(registry: RpcRegistry, options: FetchServiceOptions): void {
  const { authorizer } = options;
  const unsent = new UnsentReads(limits.maxUnsentReadBytes, options.traffic);
  registry.unary(fetchService.fetch, (request, context) => {
    const principal = authorizer.authenticate(context);
    const share = unsent.share();
    return fetchOnce({ ...options, principal, share }, request, context).finally(() =>
      share.release(),
    );
  });
  const followed = new ConnectionLoad();
  registry.stream(fetchService.fetchStream, (stream, context) => {
    const principal = authorizer.authenticate(context);
    const load = followed.shareOf(context.remote);
    return new FetchStream(stream, { ...options, principal, unsent, load, soon: context.soon })
      .handlers;
  });
  registerListOffsets(registry, options);
}

/** Reads what is there; waits for more until the minimum or the time is reached, or the caller has gone. */
async function fetchOnce(
  options: FetchServiceOptions & { readonly principal: Principal; readonly share: UnsentShare },
  request: FetchRequest,
  context: RpcCallContext,
): Promise<FetchResponse> {
  const { signal } = context;
  const level: ReadLevel = request.level === 'unspecified' ? 'session' : request.level;
  const freshness = { level, proof: proverUntil(signal, options.proof) };
  const opened = request.partitions.map((read) => openReader(options.partitions, read, freshness));
  const gathered = new Gathered(request, opened, options.share);
  for (const { topic } of gathered.readers)
    options.authorizer.authorize(options.principal, 'consume', { kind: 'topic', name: topic.name });
  const replicas = gathered.readers.map((reader) => reader.replica);
  const deadlineMs = options.clock.now() + Math.min(request.maxWaitMs, waitMsMax);
  for (;;) {
    // From before the reading on: a replica may move while the disk is read for another.
    const leftMs = Math.max(0, deadlineMs - options.clock.now());
    const watch = watchMoves(replicas, options.clock, leftMs, signal);
    try {
      await gathered.gather(signal);
      if (gathered.isEnough || options.clock.now() >= deadlineMs) break;
      await watch.over;
    } finally {
      watch.end();
    }
    // One write ends the wait of all who read its partition, and each goes through all that it has named.
    await yieldToEventLoop(context);
  }
  options.traffic.recordFetch(gathered.bytes);
  return gathered.response();
}
