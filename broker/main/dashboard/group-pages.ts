/** The groups of the cluster with their members and lag, as the dashboard shows them. */
import type { CallLimits } from '../../../client/admin/admin-calls.ts';
import type { GroupInfo } from '../../../client/admin/group-admin.ts';
import type { Client } from '../../../client/client.ts';
import type { GroupsAnswer, GroupView } from '../../../proto/dashboard/messages.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';

/** Groups described in one answer; lists longer than this want the command line. */
const groupsMax = 50;
const timeoutMs = 3_000;

/** Asks every coordinator, unless whoever asked has left. */
export async function readGroups(client: Client, left: AbortSignal): Promise<GroupsAnswer> {
  const limits = { timeoutMs, signal: left };
  const list = await client.groups.list(limits);
  const groups = await Promise.all(
    list.slice(0, groupsMax).map(({ group }) => describe(client, group, limits)),
  );
  const found = groups.filter((group) => group !== undefined);
  return { count: list.length - groups.length + found.length, groups: found.map(groupView) };
}

/** Undefined for one that was deleted since it was listed. */
async function describe(
  client: Client,
  group: string,
  limits: CallLimits,
): Promise<GroupInfo | undefined> {
  try {
    return await client.groups.describe(group, limits);
  } catch (caught) {
    if (HighwaterError.from(caught).code === 'UNKNOWN_GROUP') return undefined;
    throw caught;
  }
}

function groupView({ group, state, members, partitions }: GroupInfo): GroupView {
  return {
    group,
    state,
    members: members.map(({ member, held }) => ({ member, held })),
    partitions: partitions.map((one) => ({
      topic: one.topic,
      partition: one.partition,
      member: one.member,
      committed: textOf(one.committed),
      highWatermark: textOf(one.highWatermark),
      lagRecords: textOf(one.lagRecords),
      lagMs: one.lagMs ?? null,
    })),
  };
}

function textOf(value: bigint | undefined): string | null {
  return value === undefined ? null : String(value);
}
