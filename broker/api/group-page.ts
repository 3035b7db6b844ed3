/** The groups of a broker may be more than one message holds: who asks says how many it takes, and behind which. */
import type {
  GroupSummary,
  ListGroupsRequest,
  ListGroupsResponse,
} from '../../proto/generated/highwater/v1/group.ts';

/** Those that were asked for, by name. */
export function groupPage(
  all: readonly GroupSummary[],
  { after, maxGroups }: ListGroupsRequest,
): Omit<ListGroupsResponse, 'leftOut'> {
  const groups = all
    .filter(({ group }) => group > after)
    .sort((a, b) => (a.group < b.group ? -1 : 1));
  const hasMore = maxGroups > 0 && groups.length > maxGroups;
  return { groups: hasMore ? groups.slice(0, maxGroups) : groups, hasMore };
}
