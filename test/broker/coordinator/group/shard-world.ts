/** A shard over a log that acknowledges when it is told to. */
import { partitionKey } from '../../../../broker/coordinator/group/core/group-state.ts';
import type { GroupLog } from '../../../../broker/coordinator/group/group-log.ts';
import { GroupShard } from '../../../../broker/coordinator/group/group-shard.ts';
import type { MemberLine } from '../../../../broker/coordinator/group/member-sessions.ts';
import type { ErrorCode, HighwaterError } from '../../../../proto/model/errors.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { nextBatch } from '../../../../proto/records/batch-scan.ts';
import { openBatch } from '../../../../proto/records/open-batch.ts';
import { VirtualTime } from '../../../support/runtime/virtual-time.ts';
import { imageWithTopics, topicNumber } from './group-builders.ts';

type Done = (failure: ErrorCode | undefined) => void;

/** A log that acknowledges when it is told to; what it has, a later shard reads. */
class HeldLog implements GroupLog {
  readonly isLed = true;
  isLeaseHeld = true;
  isTaking = true;
  /** What an append fails with before it returns. */
  failure: ErrorCode | undefined;
  readonly batches: Buffer[];
  readonly #waiting: Done[] = [];

  constructor(batches: readonly Buffer[] = []) {
    this.batches = [...batches];
  }

  get refusal(): GroupLog['refusal'] {
    return this.isTaking ? undefined : 'NOT_ENOUGH_REPLICAS';
  }

  append(batch: Buffer, done: Done): void {
    if (this.failure !== undefined) return done(this.failure);
    this.batches.push(batch);
    this.#waiting.push(done);
  }

  acknowledge(failure?: ErrorCode): void {
    for (const done of this.#waiting.splice(0)) done(failure);
  }

  load(onRecord: Parameters<GroupLog['load']>[0]): Promise<void> {
    for (const batch of this.batches) {
      const header = nextBatch(batch, 0);
      const cursor = header.kind === 'batch' ? openBatch(batch, header) : undefined;
      if (cursor === undefined || 'kind' in cursor)
        throw new Error('a batch that was not written here');
      while (cursor.next()) onRecord(cursor);
    }
    return Promise.resolve();
  }
}

export class Line implements MemberLine {
  readonly told: (readonly [number, number])[] = [];
  ended: HighwaterError | 'orderly' | undefined;

  assign(generation: number, partitions: ReadonlyMap<string, number>): void {
    this.told.push([generation, partitions.size]);
  }

  end(error: HighwaterError | undefined): void {
    this.ended = error ?? 'orderly';
  }
}

const image = imageWithTopics({ a: 4 });
export const key = partitionKey(topicNumber('a'), 0);

export async function world(
  batches: readonly Buffer[] = [],
  imageNow = () => image,
  busyBytes?: number,
) {
  const time = new VirtualTime();
  const clock = time.clockFor('node');
  const log = new HeldLog(batches);
  const failures: ErrorCode[] = [];
  const shard = new GroupShard({
    log,
    clock,
    image: imageNow,
    busyBytes,
    onEvent: () => undefined,
    onFailed: (code) => failures.push(code),
  });
  await shard.load();
  return { time, log, shard, failures };
}

export function commitOf(member: string, generation: number, at: number) {
  const one = { partition: key, offset: offset(at), leaderEpoch: leaderEpoch(1) };
  return { member, generation, offsets: [{ ...one, note: '', committedAtMs: 0 }] };
}
