/** A group coordinator on an in-memory log that the test acknowledges by hand. */

import { GroupCoordinator } from '../../../../broker/coordinator/group/group-coordinator.ts';
import type { MemberConnection } from '../../../../broker/coordinator/group/member-sessions.ts';
import { PatternMatcher } from '../../../../broker/coordinator/group/patterns.ts';
import type { CoordinatorLog } from '../../../../broker/coordinator/runtime/coordinator-log.ts';
import type { ErrorCode, HighwaterError } from '../../../../proto/model/errors.ts';
import { partitionKey } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { defaultGroupTiming } from '../../../../proto/model/settings/group-settings.ts';
import { nextBatch } from '../../../../proto/records/batch-header.ts';
import { openBatch } from '../../../../proto/records/open-batch.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';
import { createStatePools } from '../../../support/state-pools.ts';
import { imageWithTopics, topicIdFor } from './group-builders.ts';

type Done = (failure: ErrorCode | undefined) => void;

/** Pass `batches` to another log to simulate a failover. */
class FakeLog implements CoordinatorLog {
  readonly epoch = leaderEpoch(1);
  readonly isLeader = true;
  isLeaseHeld = true;
  isWritable = true;
  /** Makes appends fail synchronously. */
  failure: ErrorCode | undefined;
  readonly batches: Buffer[];
  readonly #waiting: Done[] = [];

  constructor(batches: readonly Buffer[] = []) {
    this.batches = [...batches];
  }

  get blockedBy(): CoordinatorLog['blockedBy'] {
    return this.isWritable ? undefined : 'NOT_ENOUGH_REPLICAS';
  }

  append(batch: Buffer, done: Done): void {
    if (this.failure !== undefined) return done(this.failure);
    this.batches.push(batch);
    this.#waiting.push(done);
  }

  acknowledge(failure?: ErrorCode): void {
    for (const done of this.#waiting.splice(0)) done(failure);
  }

  load(onRecord: Parameters<CoordinatorLog['load']>[0]): Promise<void> {
    for (const batch of this.batches) {
      const header = nextBatch(batch, 0);
      const cursor = header.kind === 'batch' ? openBatch(batch, header) : undefined;
      if (cursor === undefined || 'kind' in cursor)
        throw new Error('the fake log holds an invalid batch');
      while (cursor.next()) onRecord(cursor);
    }
    return Promise.resolve();
  }
}

export class FakeConnection implements MemberConnection {
  /** The generation and partition count of each assignment received. */
  readonly assignments: (readonly [number, number])[] = [];
  ended: HighwaterError | 'cleanly' | undefined;

  assign(generation: number, partitions: ReadonlyMap<string, number>): void {
    this.assignments.push([generation, partitions.size]);
  }

  end(error: HighwaterError | undefined): void {
    this.ended = error ?? 'cleanly';
  }
}

const image = imageWithTopics({ a: 4 });
export const key = partitionKey(topicIdFor('a'), 0);

export async function loadCoordinator(
  batches: readonly Buffer[] = [],
  imageNow = () => image,
  busyBytes?: number,
) {
  const time = new VirtualTime();
  const clock = time.clockFor('node');
  const log = new FakeLog(batches);
  const failures: ErrorCode[] = [];
  const coordinator = new GroupCoordinator({
    timing: defaultGroupTiming,
    pool: createStatePools(imageNow).open('groups', '__groups/0', 8),
    log,
    clock,
    agreedTime: () => clock.wall(),
    image: imageNow,
    patterns: new PatternMatcher(clock, imageNow),
    busyBytes,
    logger: silentLogger,
    onFailed: ({ code }) => failures.push(code),
  });
  await coordinator.load();
  /** Commits what has been written, and returns the response that was waiting for that. */
  const settle = async <Result>(response: Promise<Result>): Promise<Result> => {
    await Promise.allSettled([response, time.advance(1).then(() => log.acknowledge())]);
    return response;
  };
  /** Fires the coordinator's timer and commits its writes, as the runtime would. */
  const runFor = async (ms: number): Promise<void> => {
    for (let left = ms; left > 0; left -= 200) {
      await time.advance(200);
      coordinator.onTimer();
      log.acknowledge();
    }
  };
  return { time, log, coordinator, failures, settle, runFor };
}

/** Resolves to the error code instead of rejecting. */
export function orCode<Result>(response: Promise<Result>): Promise<Result | ErrorCode> {
  return response.catch((error: HighwaterError) => error.code);
}

export function commitRequest(memberId: string, generation: number, at: number) {
  const one = { partition: key, offset: offset(at), leaderEpoch: leaderEpoch(1) };
  return { memberId, generation, offsets: [{ ...one, metadata: '', committedAtMs: 0 }] };
}
