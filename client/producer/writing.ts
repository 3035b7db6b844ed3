/** The parts of one producer, put together: each knows the others only by what it is given here. */

import type { ProduceResponse } from '../../proto/generated/highwater/v1/produce.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicId } from '../../proto/model/ids.ts';
import { findCodec } from '../../proto/records/compression/codecs.ts';
import { compressionId } from '../../proto/records/compression-id.ts';
import type { ClientContext } from '../client-context.ts';
import type { ClientRuntime } from '../connection/connection-pool.ts';
import { BatchMemory } from './batch-memory.ts';
import { LeaderSender } from './leader-sender.ts';
import { Leaders, type LeadersOptions } from './leaders.ts';
import type { PartitionHost } from './partition-producer.ts';
import { ProducerIdentities } from './producer-identity.ts';
import {
  identityMsOf,
  type ProducerOptions,
  type ProducerRetry,
  type ProducerSettings,
  producerSettings,
  sweepMsOf,
} from './producer-options.ts';
import { RecordBuffer } from './record-buffer.ts';
import { awaitStoredLevel } from './stored-level.ts';
import type { UnresolvedBatches } from './unresolved-batches.ts';
import { type UnknownPlace, WaitingLine } from './waiting-line.ts';
import { WrittenTopics } from './written-topics.ts';

/** From records to answers. */
export interface Writing {
  readonly buffer: RecordBuffer;
  readonly line: WaitingLine;
  readonly topics: WrittenTopics;
  readonly leaders: Leaders;
  readonly identities: ProducerIdentities;
}

/** What the parts tell the producer. */
export interface WritingHooks {
  readonly unresolved: UnresolvedBatches;
  readonly isCodecLoaded: () => boolean;
  readonly placeWanted: (place: UnknownPlace) => void;
}

/** Builds the parts of a producer. */
export function createWriting(
  parts: ClientContext,
  options: ProducerOptions,
  hooks: WritingHooks,
): Writing {
  const settings = producerSettings(options);
  const { runtime: machine, metadata } = parts;
  const tellRetry = retryTeller(machine, options);
  const identities = new ProducerIdentities(parts);
  const line = new WaitingLine();
  const { batchBytesTarget, bufferBytesMax } = settings;
  const bytesLeft = (): number => bufferBytesMax - buffer.bytesHeld;
  const memory = new BatchMemory(batchBytesTarget, bytesLeft, bufferBytesMax / 8);
  const leaders = createLeaders(parts, settings, {
    ...hooks,
    line,
    calm: () => memory.release(),
    dropped: () => identities.retire(),
  });
  const host: PartitionHost = {
    clock: machine.clock,
    random: machine.random,
    session: options.session ?? parts.session,
    isIdempotent: settings.idempotent,
    graceMs: sweepMsOf(settings),
    storedLevel: (place, wanted, limits) => awaitStoredLevel(parts, place, wanted, limits),
    batchLeft: (partition) => topics.batchLeft(partition),
    memoryFree: (freed) => memory.recycle(freed),
    bytesChanged: (difference) => buffer.bytesChanged(difference),
    begunSince: (batch) => hooks.unresolved.addedSince(batch),
    batchOver: (batch) => {
      hooks.unresolved.delete(batch);
      buffer.drain();
    },
    retried: ({ topic, partition }, error) => {
      leaders.expectSuccessor(error);
      tellRetry?.({ topic: topic.name, partition, error });
    },
    identityWanted: (partition) => identities.provide(partition),
    isIdentityLate: () => identities.waitedMs >= identityMsOf(settings),
  };
  const topics = new WrittenTopics(metadata, {
    host,
    random: machine.random,
    partitioner: options.partitioner,
    reaches: (leader) => leaders.reaches(leader),
    onAdded: (partition) => leaders.add(partition),
  });
  const buffer: RecordBuffer = new RecordBuffer(
    {
      clock: machine.clock,
      bytesMax: bufferBytesMax,
      batchBytesTarget,
      memory,
      line,
      deliveryTimeoutMs: settings.deliveryTimeoutMs,
      suspect: () => metadata.requestUpdate(),
      placeWanted: (place) => {
        hooks.placeWanted(place);
        leaders.watch();
      },
      begun: (batch, partition) => {
        hooks.unresolved.add(batch);
        leaders.watch(partition);
      },
    },
    topics,
  );
  return { buffer, line, topics, leaders, identities };
}

/**
 * What the user's function throws is no reason to fail a send, nor to end the process in the middle of a failover. One
 * warning is enough: it is called for each partition.
 */
function retryTeller(
  { clock, warn }: ClientRuntime,
  { onRetry }: ProducerOptions,
): ((retry: ProducerRetry) => void) | undefined {
  if (onRetry === undefined) return undefined;
  let isWarned = false;
  const tell = async (retry: ProducerRetry): Promise<void> => {
    try {
      await onRetry(retry);
    } catch (caught) {
      if (isWarned) return;
      isWarned = true;
      const detail = caught instanceof Error ? (caught.stack ?? '') : '';
      const code = 'HIGHWATER_ON_RETRY_FAILED';
      warn?.(`onRetry of a producer failed: ${String(caught)}`, { code, detail });
    }
  };
  // In a turn of its own: it may use the producer.
  return (retry) => clock.soon(() => void tell(retry));
}

/** A send at level `none` has resolved before it is refused, and without a role or a token all that follow are lost as well. */
function denialTeller(machine: ClientRuntime): (answer: ProduceResponse | HighwaterError) => void {
  const warnedOf = new Set<TopicId | 'stream'>();
  const warn = (of: TopicId | 'stream', why: string): void => {
    if (warnedOf.has(of)) return;
    warnedOf.add(of);
    machine.warn?.(`Records sent at acks none are not written: ${why}`, {
      code: 'HIGHWATER_WRITE_DENIED',
    });
  };
  return (answer) => {
    if (answer instanceof HighwaterError) return warn('stream', answer.message);
    for (const { topicId, outcome } of answer.partitions) {
      const isDenied = outcome?.kind === 'failure' && outcome.value.code === 'PERMISSION_DENIED';
      if (isDenied) warn(topicId, outcome.value.message);
    }
  };
}

function createLeaders(
  { runtime: machine, channels, metadata }: ClientContext,
  settings: ProducerSettings,
  {
    line,
    calm,
    dropped,
    ...hooks
  }: WritingHooks & Pick<LeadersOptions, 'calm' | 'dropped'> & { readonly line: WaitingLine },
): Leaders {
  const { requestTimeoutMs, silenceMs, compression } = settings;
  const unawaited = denialTeller(machine);
  const leaders: Leaders = new Leaders({
    clock: machine.clock,
    metadata,
    sweepMs: sweepMsOf(settings),
    expire: (nowMs) => line.expire(nowMs),
    calm,
    dropped,
    createSender: (address) =>
      new LeaderSender({
        address,
        clock: machine.clock,
        channels,
        requestTimeoutMs,
        silenceMs,
        codec: () => findCodec(compressionId(compression)),
        isReady: hooks.isCodecLoaded,
        areAllIdle: () => leaders.areIdle,
        idle: () => leaders.becameIdle(),
        suspect: () => metadata.requestUpdate(),
        unawaited,
      }),
  });
  return leaders;
}
