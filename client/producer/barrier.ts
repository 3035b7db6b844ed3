/** How far everything that one producer wrote has been stored, partition by partition. */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ClientContext } from '../client-context.ts';
import { withJson } from '../json.ts';
import type { SessionPosition } from '../session.ts';
import { validateOptions } from '../validation.ts';
import { waitForCallback } from '../waiting.ts';
import type { Leaders } from './leaders.ts';
import type { PartitionProducer } from './partition-producer.ts';
import {
  awaitStoredLevel,
  checkWanted,
  type StoredLevel,
  type StoredLimits,
  storedMsDefault,
  type WantedLevel,
} from './stored-level.ts';

/** One partition's part of a barrier. */
export interface BarrierResult extends StoredLevel {
  readonly topic: string;
  readonly partition: number;
  /** Everything below was asked about. */
  readonly endOffset: bigint;
}

/** What a barrier needs of its producer. */
export interface BarrierHost {
  flush(): Promise<void>;
  readonly leaders: Pick<Leaders, 'end' | 'partitions'>;
}

/** Asks about all partitions at once, each up to what was acknowledged last: the flush has its share of the time. */
export async function barrierOf(
  parts: ClientContext,
  host: BarrierHost,
  wanted: WantedLevel & StoredLimits,
): Promise<readonly BarrierResult[]> {
  checkWanted(wanted, validateOptions(wanted, 'barrier'));
  const { clock } = parts.runtime;
  const { signal, timeoutMs = storedMsDefault } = wanted;
  const deadlineMs = clock.now() + timeoutMs;
  const isFlushed = await waitForCallback({ clock, deadlineMs, signal }, (end) => {
    void host.flush().then(end);
    return () => undefined;
  });
  if (!isFlushed)
    throw new HighwaterError('ACK_TIMEOUT', 'some of what was sent has no outcome in time');
  const { end } = host.leaders;
  if (end !== undefined)
    throw new HighwaterError(end.code, `${end.message}: it cannot say what was reached`, {
      cause: end,
      outcome: 'maybe-written',
    });
  const losses: Loss[] = [];
  const asked = Array.from(host.leaders.partitions(), (one) =>
    levelOf(parts, one, { ...wanted, deadlineMs, losses }),
  );
  const results = await Promise.all(asked);
  if (losses.length === 0) return results.flat();
  for (const { partition, end } of losses) forget(partition, end);
  throw lossError(losses);
}

/** Acknowledged records of a partition that its present leader does not have. */
interface Loss {
  readonly partition: PartitionProducer;
  readonly end: SessionPosition;
  readonly error: HighwaterError;
}

type Asking = WantedLevel &
  StoredLimits & {
    readonly deadlineMs: number;
    /** Of all partitions: none may be forgotten before it is told. */
    readonly losses: Loss[];
  };

/** Everything that any leader has acknowledged: what a later one wrote may lie where the records of an earlier were. */
async function levelOf(
  parts: ClientContext,
  one: PartitionProducer,
  { deadlineMs, losses, ...wanted }: Asking,
): Promise<BarrierResult[]> {
  const { writtenEnds, topic, partition } = one;
  const last = writtenEnds.at(-1);
  for (const end of writtenEnds) {
    const place = { topicId: topic.topicId, partition, ...end };
    const limits = { ...wanted, timeoutMs: deadlineMs - parts.runtime.clock.now() };
    try {
      const level = await awaitStoredLevel(parts, place, wanted, limits);
      if (end === last || !level.isReached)
        return [
          withJson({
            topic: topic.name,
            partition,
            endOffset: BigInt(last?.offset ?? 0),
            ...level,
          }),
        ];
    } catch (caught) {
      const error = HighwaterError.from(caught);
      if (error.code !== 'LEADERSHIP_LOST') throw error;
      losses.push({ partition: one, end, error });
      return [];
    }
    forget(one, end);
  }
  return [];
}

function lossError(losses: readonly Loss[]): HighwaterError {
  const places = losses.map(({ partition: { topic, partition } }) => `${topic.name}/${partition}`);
  const cause = losses[0]?.error;
  return new HighwaterError('LEADERSHIP_LOST', `${places.join(', ')}: ${cause?.message}`, {
    cause,
    facts: { ...cause?.facts, lost: places.join(',') },
  });
}

/** It is not asked about again: it is safe, or its loss is told. */
function forget(partition: PartitionProducer, end: SessionPosition): void {
  partition.writtenEnds = partition.writtenEnds.filter((one) => one !== end);
}
