/** What a producer is told of the batch of one partition. */
import type {
  PartitionOutcome,
  ProduceResponse,
} from '../../proto/generated/highwater/v1/produce.ts';
import type { ErrorFacts } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import type { ProduceResult } from '../replication/core/effects.ts';
import { failureOf } from './failure.ts';

export type Answer = (response: ProduceResponse) => void;

/** What a refusal tells beside its code. */
export interface RefusalFacts {
  /** Who leads the partition, as far as is known. */
  readonly leader: ErrorFacts;
  /** Where the log ends, and where a conditional append wanted it to end. */
  readonly logEndOffset: Offset;
  readonly expectedOffset: Offset | undefined;
}

type Outcome = PartitionOutcome['outcome'];
type Failed = Extract<ProduceResult, { kind: 'failed' }>;
type Written = Exclude<ProduceResult, Failed>;

export function receiptOf({ receipt }: Written): Outcome {
  const { baseOffset, endOffset, leaderEpoch, storedBy, isrSize, isDegraded, isDuplicate } =
    receipt;
  return {
    kind: 'receipt',
    value: {
      baseOffset,
      lastOffset: offset(Math.max(0, endOffset - 1)),
      leaderEpoch,
      storedBy: [...storedBy] as NodeId[],
      isrSize,
      degraded: isDegraded,
      duplicate: isDuplicate,
    },
  };
}

export function refusalOf(
  { code, outcome }: Failed,
  { leader, logEndOffset, expectedOffset }: RefusalFacts,
): Outcome {
  if (code !== 'OFFSET_MISMATCH')
    return { kind: 'failure', value: failureOf(code, { outcome, facts: leader }) };
  // Who lost the race wants to read what the other wrote, and to try again behind it.
  const message = `the log was expected to end at offset ${expectedOffset}, and ends at ${logEndOffset}`;
  const facts = { ...leader, logEndOffset };
  return { kind: 'failure', value: failureOf(code, { outcome, message, facts }) };
}
