import type { Clock } from '../../../proto/runtime/clock.ts';
import type { CommitCallback, ShardWriter } from '../runtime/shard-writer.ts';
import type { GroupRecord, GroupState } from './core/group-state.ts';

/** The parts of the shard that classic groups and share groups run on. */
export interface GroupHost {
  readonly groups: ReadonlyMap<string, GroupState>;
  readonly clock: Clock;
  readonly writer: Pick<
    ShardWriter<GroupRecord>,
    'isWritable' | 'checkWritable' | 'confirmLeadership'
  >;
  /** Returns a group, blank if it does not exist. Throws unless the shard can accept a request. */
  open(group: string): GroupState;
  checkGroupLimit(group: string): void;
  write(records: readonly GroupRecord[], done: CommitCallback): void;
  /** Resolves once everything written so far is committed. */
  committed(): Promise<void>;
  log(
    event: 'member-joined' | 'member-left' | 'member-expired' | 'member-late',
    group: GroupState,
    members: readonly string[],
  ): void;
}
