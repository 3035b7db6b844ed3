/** The groups of the cluster with their members and lag, as the dashboard shows them. */
import type { CallLimits } from '../../../client/admin/admin-calls.ts';
import type { GroupInfo } from '../../../client/admin/group-admin.ts';
import type { Client } from '../../../client/client.ts';
import type { GroupsResponse, GroupView } from '../../../proto/console/messages.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';

/** Groups described in one answer; lists longer than this want the command line. */
const groupsMax = 50;
/**
 * Partitions after which no further group is described. The node decodes a row for each and writes it again, and
 * no caller's turn covers that: 50 groups of 5,000 in one go would cost it its lease.
 */
const rowsMax = 10_000;
/** For the list, for beginning descriptions, and for the last of them: together less than a browser waits. */
const timeoutMs = 3_000;

/** A reading that is under way. */
interface Reading {
  readonly json: Promise<Buffer>;
  readonly end: AbortController;
  /** Who has not left. */
  askers: number;
}

/**
 * Who asks while the groups are being read with the same client, and so with the same rights, gets that answer.
 * A reading goes through every partition of every group, here and at the coordinators: a hundred at once
 * would cost nodes their leases. It is given up with the last who waits for it.
 */
export function sharedGroups(clock: Clock): (client: Client, left: AbortSignal) => Promise<Buffer> {
  const readings = new WeakMap<Client, Reading>();
  return async (client, left) => {
    const known = readings.get(client);
    const reading = known === undefined || known.end.signal.aborted ? begin(client, clock) : known;
    readings.set(client, reading);
    reading.askers++;
    const leave = (): void => {
      if (--reading.askers === 0) reading.end.abort();
    };
    if (left.aborted) leave();
    else left.addEventListener('abort', leave, { once: true });
    try {
      return await reading.json;
    } finally {
      if (readings.get(client) === reading) readings.delete(client);
    }
  };
}

function begin(client: Client, clock: Clock): Reading {
  const end = new AbortController();
  const json = readGroups(client, clock, end.signal).then((all) =>
    Buffer.from(JSON.stringify(all)),
  );
  return { json, end, askers: 0 };
}

/** Asks every coordinator, unless whoever asked has left. */
export async function readGroups(
  client: Client,
  clock: Clock,
  left: AbortSignal,
): Promise<GroupsResponse> {
  const limits = { timeoutMs, signal: left };
  const [list, { partitions }] = await Promise.all([
    client.groups.list(limits),
    client.admin.describeCluster(limits),
  ]);
  const first = list.slice(0, groupsMax);
  // Any group may read all that there is.
  const atOnce = Math.ceil(rowsMax / Math.max(1, partitions));
  const groups: (GroupInfo | undefined)[] = [];
  const untilMs = clock.now() + timeoutMs;
  while (groups.length < first.length && rowsOf(groups) < rowsMax && clock.now() < untilMs) {
    const next = first.slice(groups.length, groups.length + atOnce);
    groups.push(...(await Promise.all(next.map(({ group }) => describe(client, group, limits)))));
  }
  const found = groups.filter((group) => group !== undefined);
  return { count: list.length - groups.length + found.length, groups: found.map(groupView) };
}

function rowsOf(groups: readonly (GroupInfo | undefined)[]): number {
  return groups.reduce((sum, group) => sum + (group?.partitions.length ?? 0), 0);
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
