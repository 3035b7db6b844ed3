/**
 * Serves the queues' reads and appends with the broker's ordinary read and write paths, so that
 * memory limits, tiered storage and each topic's rules apply to them too.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { createFailure, failureToError } from '../../../proto/model/failure.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { LogAccess, QueueLogs } from '../../queue/queue-logs.ts';
import { queueCallTimeoutMs } from '../../queue/share-session.ts';
import type { BatchInspector } from '../../storage/compression/batch-inspector.ts';
import { type Admission, brokerContext } from '../admission.ts';
import type { FetchApi } from '../fetch/fetch-api.ts';
import type { OffsetsApi } from '../fetch/offsets-api.ts';
import { type HostedPartitions, internalTopicFailure, noTopicId } from '../hosted-partitions.ts';
import type { PlainRecordsApi } from '../plain/plain-records-api.ts';
import type { RequestContext } from '../request.ts';
import { routeBlockedReason } from './dead-letter-route.ts';

interface Dependencies {
  readonly admission: Admission;
  readonly clock: Clock;
  readonly partitions: HostedPartitions;
  readonly inspector: BatchInspector;
  readonly fetch: FetchApi;
  readonly offsets: OffsetsApi;
  readonly plain: PlainRecordsApi;
}

export function brokerQueueLogs(dependencies: Dependencies): QueueLogs {
  const { clock, partitions } = dependencies;
  return {
    isLeader: ({ topicId, partition }) => partitions.replica(topicId, partition)?.isLeader ?? false,
    findLed({ topicId, partition }) {
      const ref = { topicId, topic: '', partition };
      const found = partitions.find(ref);
      if (found.kind === 'failed') return found;
      const { topic, replica } = found;
      const { leadership } = replica;
      if (leadership === undefined) {
        const failure = createFailure('NOT_LEADER', { details: partitions.leaderHint(ref) });
        return { kind: 'failed', failure };
      }
      // A queue on `__queues` would feed itself.
      const failure = internalTopicFailure(topic.name);
      if (failure !== undefined) return { kind: 'failed', failure };
      return { kind: 'led', topic: topic.name, replica, leadership };
    },
    open: (queue, signal) =>
      logAccess(dependencies, () =>
        brokerContext(clock, {
          connection: `queue ${queue}`,
          deadlineMs: clock.now() + 2 * queueCallTimeoutMs,
          signal,
        }),
      ),
  };
}

function logAccess(
  { admission, fetch, inspector, offsets, plain }: Dependencies,
  newContext: () => RequestContext,
): LogAccess {
  return {
    async read({ topicId, partition }, range) {
      const [data] = await fetch.fetch(newContext(), {
        partitions: [{ topicId, topic: '', partition, ...range }],
        level: 'leader',
        onDenied: 'fail-partition',
        minBytes: 1,
        maxBytes: range.maxBytes,
        maxWaitMs: queueCallTimeoutMs,
        maxResponseBytes: limits.maxRpcMessageBytes,
      });
      if (data?.failure !== undefined && data.batchBytes === 0) throw failureToError(data.failure);
      return data?.batches ?? [];
    },
    decompress: (bytes, header) => inspector.readRecords(bytes, header, 'queues'),
    tryCompress: (job) => inspector.tryCompressInline(job),
    async findOffset({ topicId, partition }, wanted) {
      const targets = [wanted, 'latest'] as const;
      const queries = targets.map((target) => ({ topicId, topic: '', partition, target }));
      const results = await offsets.list(newContext(), queries, 'leader');
      for (const { failure } of results) if (failure !== undefined) throw failureToError(failure);
      const position = results[0]?.position ?? results[1]?.position;
      invariant(position !== undefined, 'a log has a latest offset');
      return position.offset;
    },
    authorizeRoute(queue, source) {
      const reason = routeBlockedReason(admission, queue, [source]);
      if (reason !== undefined) throw new HighwaterError('PERMISSION_DENIED', reason);
    },
    async append(partition, records) {
      const response = await plain.produce(newContext(), {
        acks: 'all',
        timeoutMs: queueCallTimeoutMs,
        partitions: [{ ...partition, topicId: noTopicId, data: { records } }],
      });
      const failure = response.partitions[0]?.failure;
      if (failure !== undefined) throw failureToError(failure);
    },
  };
}
