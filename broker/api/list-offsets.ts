/** Questions about offsets: where a partition begins and ends, and where a time lies in it. */
import {
  fetchService,
  type ListOffsetsRequest,
  type OffsetAnswer,
  type OffsetQuery,
} from '../../proto/generated/highwater/v1/fetch.ts';
import { limits } from '../../proto/model/limits.ts';
import { leaderEpoch, type Offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { RpcRegistry } from '../../proto/runtime/rpc.ts';
import type { Partition } from '../replication/partition.ts';
import type { Authorizer, Principal } from '../security/authorizer.ts';
import { shortenedTo } from './failed-parts.ts';
import { failureFrom, failureOf, watermarkUnknown } from './failure.ts';
import { type HostedPartitions, namingLeader } from './hosted.ts';
import { type Prover, proverUntil } from './leadership-proof.ts';
import { type LookUp, TimeLookups } from './time-lookups.ts';

export interface ListOffsetsOptions {
  readonly partitions: HostedPartitions;
  readonly authorizer: Authorizer;
  readonly proof: Prover;
  readonly clock: Clock;
}

export function registerListOffsets(registry: RpcRegistry, options: ListOffsetsOptions): void {
  const lookups = new TimeLookups(options.clock);
  registry.unary(fetchService.listOffsets, async (request, context) => {
    const principal = options.authorizer.authenticate(context);
    const proof = proverUntil(context.signal, options.proof);
    const answerAll = (lookUp: LookUp): Promise<OffsetAnswer[]> => {
      const turns = { ...options, lookUp, proof };
      return Promise.all(
        request.partitions.map((query) => answerQuery(turns, principal, request, query)),
      );
    };
    const answers = request.partitions.some(({ at }) => at?.kind === 'timestamp')
      ? await lookups.ofCall(context, answerAll)
      : await answerAll((find) => find());
    return { partitions: shortenedTo(answers, limits.maxClientMessageBytes) };
  });
}

interface Lookups {
  readonly lookUp: LookUp;
}

async function answerQuery(
  options: ListOffsetsOptions & Lookups,
  principal: Principal,
  request: ListOffsetsRequest,
  query: OffsetQuery,
): Promise<OffsetAnswer> {
  const { topicId, partition } = query;
  try {
    const found = options.partitions.find(query);
    if (found.kind === 'failed') return { topicId, partition, failure: found.failure };
    const { topic, replica } = found;
    options.authorizer.authorize(principal, 'read', { kind: 'topic', name: topic.name });
    const needsLeader = request.level === 'leader' || request.level === 'linearizable';
    if (needsLeader && !replica.isLeader) {
      // Not thrown: one question may name thousands of these, and each error would cost a stack trace.
      const message = 'the question was for the leader';
      const facts = options.partitions.leaderFacts(query);
      return { topicId, partition, failure: failureOf('NOT_LEADER', { message, facts }) };
    }
    if (request.level === 'linearizable') await options.proof.ask(replica).done;
    return {
      topicId: topic.topicId,
      partition,
      ...(await positionOf(replica, query, options)),
    };
  } catch (caught) {
    const failure = failureFrom(namingLeader(caught, options.partitions, query));
    return { topicId, partition, failure };
  }
}

async function positionOf(
  replica: Partition,
  query: OffsetQuery,
  { lookUp }: Lookups,
): Promise<Pick<OffsetAnswer, 'position' | 'timestamp'>> {
  const { log, highWatermark: watermark } = replica;
  if (query.at?.kind === 'earliest') return { position: place(replica, log.startOffset) };
  const latest = replica.latestOffset;
  if (query.at?.kind === 'timestamp') {
    const { value } = query.at;
    const found = await lookUp(() => log.findTimestamp(value, watermark));
    if (found !== undefined)
      return { position: place(replica, found.offset), timestamp: found.timestamp };
    // Of a new leader that is no answer: the record may lie where its watermark is not yet.
    if (latest !== undefined) return {};
  }
  if (latest === undefined) throw watermarkUnknown();
  return { position: place(replica, latest) };
}

function place(
  replica: Partition,
  at: Offset,
): { offset: Offset; leaderEpoch: ReturnType<typeof leaderEpoch> } {
  const before = at > replica.log.startOffset ? ((at - 1) as Offset) : at;
  return { offset: at, leaderEpoch: replica.epochAt(before) ?? leaderEpoch(0) };
}
