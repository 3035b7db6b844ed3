/** What a shard does not do, as the errors that whoever asked is told. */
import { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits.ts';
import type { GroupRecord, Groups } from './core/group-state.ts';
import type { Refusal } from './core/membership.ts';

/** Throws if the group would be one too many. Not OVERLOADED: a member would try on and on, and tell nobody. */
export function checkRoomFor(group: string, groups: Groups): void {
  const { maxShardGroups: shardGroupsMax } = limits;
  if (groups.has(group) || groups.size < shardGroupsMax) return;
  throw new HighwaterError(
    'INVALID_REQUEST',
    `with ${JSON.stringify(group)} its partition of the group log would have ${groups.size + 1} groups; expected at most ${shardGroupsMax}: delete groups that nobody uses`,
    { facts: { groups: groups.size + 1, to: shardGroupsMax } },
  );
}

export function recordsOf(
  decision: { readonly kind: 'decided'; readonly records: readonly GroupRecord[] } | Refusal,
): readonly GroupRecord[] {
  if (decision.kind === 'refused') throw errorOf(decision);
  return decision.records;
}

export function errorOf({ code, message, facts = {} }: Refusal): HighwaterError {
  return new HighwaterError(code, message, { facts });
}
