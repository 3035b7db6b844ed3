/** What the reads of several partitions are made with. */
import type { ReadLevel } from '../../proto/generated/highwater/v1/fetch.ts';
import type { ClientContext } from '../client-context.ts';
import type { Session } from '../session.ts';
import type { ReadFrom } from './core/replica-choice.ts';
import type { PartitionCursor } from './partition-cursor.ts';
import type { StartPlace } from './start-offsets.ts';

export interface PartitionReadsOptions {
  readonly parts: ClientContext;
  readonly session: Session;
  readonly readFrom: ReadFrom;
  readonly rack: string | undefined;
  readonly level: ReadLevel;
  readonly prefetchBytesMax: number;
  /** Where to go on in a partition whose next offset is not kept; without it reading fails. */
  readonly restart?: (cursor: PartitionCursor) => Promise<StartPlace>;
  /** Partitions come and go, and the failure of one is no end of the others: it is queued behind what came of it. */
  readonly isOpenEnded?: boolean;
}

/** Who is asked: some levels are the leader's to serve, whatever replica is wished for. */
export function askedOf({
  level,
  readFrom,
}: Pick<PartitionReadsOptions, 'level' | 'readFrom'>): ReadFrom {
  return level === 'leader' || level === 'linearizable' ? 'leader' : readFrom;
}
