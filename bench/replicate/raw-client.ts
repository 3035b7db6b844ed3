/**
 * Worker process that uses the produce and fetch streams directly, without the client library. It
 * sends pre-built batches, verifies replicas and simulates stalled consumers.
 */

import { until } from '../../broker/testing/cluster-view.ts';
import { serveWorker } from '../../client/cli/load/worker.ts';
import { type FetchResponse, fetchService } from '../../proto/generated/highwater/v1/fetch.ts';
import {
  type ProduceResponse,
  produceService,
} from '../../proto/generated/highwater/v1/produce.ts';
import type { HighwaterError } from '../../proto/model/errors.ts';
import { partitionNumber, type TopicId } from '../../proto/model/ids.ts';
import { offset } from '../../proto/model/offset.ts';
import { nextBatch } from '../../proto/records/batch-header.ts';
import { GrpcConnector } from '../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import type { RpcChannel, RpcStream } from '../../proto/runtime/rpc.ts';
import { BatchPool } from '../pipeline/batches.ts';
import { inFlightBytes } from '../pipeline/requests.ts';

export type ClientRequest =
  | {
      readonly kind: 'send';
      readonly address: string;
      readonly topicId: string;
      readonly batchBytes: number;
      readonly count: number;
    }
  | {
      readonly kind: 'verify';
      readonly address: string;
      readonly topicId: string;
      readonly batchBytes: number;
      readonly count: number;
    }
  | { readonly kind: 'stall'; readonly address: string; readonly topicId: string }
  /** Resumes the stalled consumers and checks that each receives data. */
  | { readonly kind: 'resume' };

export interface ClientResponse {
  readonly seconds: number;
  /** Batches acknowledged, or found with the checksum they were sent with. */
  readonly batches: number;
  readonly errors: readonly string[];
}

const connector = new GrpcConnector({ clock: nodeClock });
const channels = new Map<string, RpcChannel>();
const partition = partitionNumber(0);
/** Fetch flow-control credit, replenished as it is used. */
const creditBytes = 16 * 1024 * 1024;
const verifyTimeoutMs = 60_000;

function channelTo(address: string): RpcChannel {
  let channel = channels.get(address);
  if (channel === undefined) {
    channel = connector.connect(address, 'bench');
    channels.set(address, channel);
  }
  return channel;
}

type Send = Extract<ClientRequest, { kind: 'send' }>;

async function send({ address, topicId, batchBytes, count }: Send): Promise<ClientResponse> {
  const pool = BatchPool.of(batchBytes);
  const capacity = Math.max(1, Math.floor(inFlightBytes / batchBytes));
  const errors: string[] = [];
  await waitForLeadership(address, topicId);
  const startedAt = performance.now();
  const acknowledged = await new Promise<number>((resolve) => {
    let sent = 0;
    let decided = 0;
    let isFull = false;
    const push = (): void => {
      while (!isFull && sent < count && sent - decided < capacity) {
        isFull = !stream.send({
          requestId: sent,
          acks: 'all',
          timeoutMs: 60_000,
          partitions: [
            { topicId: topicId as TopicId, topic: '', partition, batchBytes, records: [] },
          ],
          batches: [pool.at(sent++)],
        });
      }
    };
    const onMessage = (response: ProduceResponse): void => {
      const error = checkResponse(response, decided);
      if (error !== undefined && errors.length < 5) errors.push(error);
      decided++;
      if (decided < count) return push();
      stream.end();
      resolve(decided - errors.length);
    };
    const stream = channelTo(address).stream(produceService.produceStream, {
      onMessage,
      onDrain: () => {
        isFull = false;
        push();
      },
      onClose: (error) => {
        if (decided < count) errors.push(`the produce stream ended: ${error?.message ?? ''}`);
        resolve(decided - errors.length);
      },
    });
    push();
  });
  return { seconds: (performance.now() - startedAt) / 1000, batches: acknowledged, errors };
}

/**
 * Waits for the broker to learn that it leads the newly created topic. Errors are retried, because
 * building a batch pool on a slow machine can block this process beyond the keepalive timeout.
 */
async function waitForLeadership(address: string, topicId: string): Promise<void> {
  const at = { kind: 'latest', value: true } as const;
  const query = { topicId: topicId as TopicId, topic: '', partition, at };
  const request = { partitions: [query], level: 'leader' } as const;
  await until(
    () => channelTo(address).unary(fetchService.listOffsets, request, { timeoutMs: 5_000 }),
    ({ partitions }) => partitions[0]?.failure === undefined,
    `${address} leads the topic`,
  );
}

/**
 * Describes what is wrong with a response, if anything. With one partition and one stream,
 * responses must arrive in request order.
 */
function checkResponse(
  { requestId, partitions }: ProduceResponse,
  expected: number,
): string | undefined {
  const outcome = partitions[0]?.outcome;
  if (outcome?.kind !== 'receipt') return `rejected: ${JSON.stringify(outcome?.value)}`;
  const { baseOffset } = outcome.value;
  if (requestId === expected && baseOffset === expected) return undefined;
  return `expected request ID and offset ${expected}, got request ${requestId} at offset ${baseOffset}`;
}

type Verify = Extract<ClientRequest, { kind: 'verify' }>;

/** Reads `count` batches from one replica and compares their CRCs with those sent. */
async function verify({ address, topicId, batchBytes, count }: Verify): Promise<ClientResponse> {
  const pool = BatchPool.of(batchBytes);
  const errors: string[] = [];
  const startedAt = performance.now();
  const timeout = AbortSignal.timeout(verifyTimeoutMs);
  let found = 0;
  await new Promise<void>((resolve) => {
    let used = 0;
    const stream = startReading(address, topicId, {
      onMessage: (message) => {
        const { batches, bytes } = matching(message, pool, found);
        if (batches === undefined)
          errors.push(
            `${address}: fetch failed or returned unexpected data at or after batch ${found}`,
          );
        found += batches ?? 0;
        used += bytes;
        if (found >= count || batches === undefined) return stream.cancel();
        if (used < creditBytes / 2) return;
        stream.send({ ...emptyFetch, creditBytes: used });
        used = 0;
      },
      onClose: () => resolve(),
    });
    timeout.onabort = () => {
      errors.push(`${address}: timed out after reading ${found} of ${count} batches`);
      stream.cancel();
    };
    stream.send({ ...emptyFetch, creditBytes });
  });
  timeout.onabort = null;
  return { seconds: (performance.now() - startedAt) / 1000, batches: found, errors };
}

/** Counts a response's batches. `batches` is undefined on a mismatch or a fetch failure. */
function matching(
  message: FetchResponse,
  pool: BatchPool,
  from: number,
): { readonly batches: number | undefined; readonly bytes: number } {
  const bytes = Buffer.concat(message.batches);
  let batches = 0;
  let at = 0;
  while (at < bytes.length) {
    const batch = nextBatch(bytes, at);
    if (batch.kind !== 'batch' || batch.baseOffset !== from + batches)
      return { batches: undefined, bytes: bytes.length };
    if (batch.crc !== pool.crcAt(from + batches))
      return { batches: undefined, bytes: bytes.length };
    batches++;
    at += batch.byteLength;
  }
  const failed = message.partitions.some((part) => part.failure !== undefined);
  return { batches: failed ? undefined : batches, bytes: bytes.length };
}

const emptyFetch = {
  start: [],
  stop: [],
  creditBytes: 0,
  level: 'any',
  maxMessageBytes: 0,
} as const;

function startReading(
  address: string,
  topicId: string,
  handlers: {
    onMessage(message: FetchResponse): void;
    onClose(error: HighwaterError | undefined): void;
  },
): RpcStream<Parameters<typeof fetchService.fetchStream.request.encode>[0]> {
  const stream = channelTo(address).stream(fetchService.fetchStream, handlers);
  const start = [
    { topicId: topicId as TopicId, topic: '', partition, offset: offset(0), maxBytes: 0 },
  ];
  stream.send({ ...emptyFetch, start });
  return stream;
}

/** One function per stalled consumer, which resumes it and returns its errors. */
const stalled: (() => Promise<string[]>)[] = [];

/** Opens a fetch stream that grants 1 GiB of credit and then reads nothing. */
function stall(address: string, topicId: string): ClientResponse {
  const verdict = new Promise<string[]>((resolve) => {
    const stream = startReading(address, topicId, {
      onMessage(message) {
        if (message.batches.some(({ length }) => length > 0)) resolve([]);
      },
      onClose: (error) => resolve([`a stalled consumer was disconnected: ${error?.message ?? ''}`]),
    });
    stream.pause();
    stream.send({ ...emptyFetch, creditBytes: 2 ** 30 });
    stalled.push(() => {
      stream.resume();
      return verdict.finally(() => stream.cancel());
    });
  });
  return { seconds: 0, batches: 0, errors: [] };
}

async function resumeStalled(): Promise<ClientResponse> {
  const errors = await Promise.all(stalled.splice(0).map((resume) => resume()));
  return { seconds: 0, batches: 0, errors: errors.flat() };
}

serveWorker((request: ClientRequest) => {
  switch (request.kind) {
    case 'send':
      return send(request);
    case 'verify':
      return verify(request);
    case 'stall':
      return stall(request.address, request.topicId);
    case 'resume':
      return resumeStalled();
  }
});
