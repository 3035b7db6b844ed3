/** The ways to name one job. */
import {
  formatValue,
  invalidRequest,
  validateOffset,
  validatePartition,
} from '../../validation.ts';

/** Where a job's record is. A producer's receipt, a {@link Job} and a {@link JobInfo} all qualify. */
export interface JobRef {
  /** The topic name. For a dead job, it is the dead-letter topic. */
  readonly topic: string;
  /** The partition number. */
  readonly partition: number;
  /** The record's offset. */
  readonly offset: bigint;
}

export function formatJobId({ topic, partition, offset }: JobRef): string {
  return `${topic}/${partition}@${offset}`;
}

/** Validates a job's position or ID. */
export function locateJob(job: JobRef | string, label: string) {
  const ref = typeof job === 'string' ? parseJobId(job) : job;
  if (typeof ref?.topic !== 'string')
    throw invalidRequest(
      `${label} ${formatValue(job)}: expected TOPIC/PARTITION@OFFSET, such as emails/0@42`,
    );
  return {
    topic: ref.topic,
    partition: validatePartition(ref.partition),
    offset: validateOffset(ref.offset),
  };
}

export type JobLocation = ReturnType<typeof locateJob>;

function parseJobId(id: string): JobRef | undefined {
  const [, topic, partition, offset = ''] = /^([\w.-]+)\/(\d{1,9})@(\d{1,16})$/.exec(id) ?? [];
  return topic === undefined
    ? undefined
    : { topic, partition: Number(partition), offset: BigInt(offset) };
}
