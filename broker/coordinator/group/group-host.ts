import type { Clock } from '../../../proto/runtime/clock.ts';
import type { CommitCallback, DecisionWriter } from '../runtime/decision-writer.ts';
import type { GroupRecord, GroupState } from './core/group-state.ts';
import type { Rejection } from './core/membership.ts';
import type { GroupQuota } from './group-quota.ts';
import type { MemberSessions } from './member-sessions.ts';

/** The parts of the coordinator that classic groups and share groups run on. */
export interface GroupHost {
  readonly groups: ReadonlyMap<string, GroupState>;
  readonly clock: Clock;
  readonly sessions: MemberSessions;
  readonly quota: Pick<GroupQuota, 'fits'>;
  readonly writer: Pick<
    DecisionWriter<GroupRecord>,
    'isWritable' | 'checkWritable' | 'confirmLeadership'
  >;
  /** Returns a group, blank if it does not exist. Throws unless the coordinator can accept a request. */
  open(group: string): GroupState;
  /** Call it just before writing a request's decision. Throws if the principal has no room for it. */
  charge(group: string, records: readonly GroupRecord[], principal?: string): void;
  write(records: readonly GroupRecord[], done: CommitCallback): void;
  /** Resolves once everything written so far is committed. */
  committed(): Promise<void>;
  /** Fails a request. A rejection reveals state too, so it waits for that state to be committed. */
  reject(rejection: Rejection): Promise<never>;
  log(
    event:
      | 'member-joined'
      | 'member-left'
      | 'member-expired'
      | 'member-late'
      | 'group-upgraded'
      | 'group-downgraded',
    group: GroupState,
    members: readonly string[],
  ): void;
}
