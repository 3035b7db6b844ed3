/** Decides how a group changes when the repair of a `__groups` partition discards one of its records. */
import { emptyGroup, type GroupRecord, type Groups } from './group-state.ts';

export function describeGroupRecord(record: GroupRecord): string {
  const group = `group ${JSON.stringify(record.group)}`;
  if ('partition' in record) return `an offset of ${group} in partition ${record.partition}`;
  return 'memberId' in record ? `member ${JSON.stringify(record.memberId)} of ${group}` : group;
}

/**
 * Empties a group that has lost its head or a member, since the assignments depend on all of them.
 * The group keeps its offsets, and its consumers join again.
 */
export function compensateGroupLoss(groups: Groups, { kind, group }: GroupRecord): GroupRecord[] {
  if (kind !== 'head-removed' && kind !== 'member-removed') return [];
  const state = groups.get(group) ?? emptyGroup(group);
  const members = [
    ...state.members.keys(),
    ...state.classicMembers.keys(),
    ...state.shareMembers.keys(),
  ];
  return [
    ...Array.from(
      state.waits.keys(),
      (memberId) => ({ kind: 'wait-removed', group, memberId }) as const,
    ),
    ...members.map((memberId) => ({ kind: 'member-removed', group, memberId }) as const),
    { kind: 'head', group, generation: state.generation + 1, assignor: state.assignor },
  ];
}
