/** Reads consumer groups, with their members and lag, for the web console. */

import type { Client, GroupInfo, RequestOptions } from '../../../client/index.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { GroupsResponse, GroupView } from '../messages.ts';

/** Maximum groups per response. A filter finds the others. */
const maxGroups = 50;
/**
 * No more groups are described once the response has this many partitions. Decoding and re-encoding
 * the rows is not time-sliced, so 50 groups of 5,000 would block the broker until its lease
 * expired.
 */
const maxRows = 10_000;
/**
 * Applies separately to listing, to starting describe requests, and to the last of those. The three
 * add up to less than the browser's timeout.
 */
const timeoutMs = 3_000;

interface InFlightRead {
  readonly json: Promise<Buffer>;
  readonly controller: AbortController;
  /** Requests that are still waiting for the result. */
  waiters: number;
}

/**
 * Returns a function that reads the groups as JSON. Concurrent requests with the same client, and
 * therefore the same permissions, share one read, which is cancelled when the last of them aborts.
 * A read visits every partition of every group, here and on the coordinators, so a hundred at once
 * would make brokers lose their leases.
 */
export function createGroupsReader(
  clock: Clock,
): (client: Client, signal: AbortSignal) => Promise<Buffer> {
  const inFlight = new WeakMap<Client, InFlightRead>();
  return async (client, signal) => {
    const existing = inFlight.get(client);
    const read =
      existing === undefined || existing.controller.signal.aborted
        ? startRead(client, clock)
        : existing;
    inFlight.set(client, read);
    read.waiters++;
    const onAbort = (): void => {
      if (--read.waiters === 0) read.controller.abort();
    };
    if (signal.aborted) onAbort();
    else signal.addEventListener('abort', onAbort, { once: true });
    try {
      return await read.json;
    } finally {
      if (inFlight.get(client) === read) inFlight.delete(client);
    }
  };
}

function startRead(client: Client, clock: Clock): InFlightRead {
  const controller = new AbortController();
  const json = readGroups(client, clock, controller.signal).then((all) =>
    Buffer.from(JSON.stringify(all)),
  );
  return { json, controller, waiters: 0 };
}

/** Lists the groups whose name contains `filter`, and describes as many as the limits allow. */
export async function readGroups(
  client: Client,
  clock: Clock,
  signal: AbortSignal,
  filter = '',
): Promise<GroupsResponse> {
  const options = { timeoutMs, signal };
  const [all, { partitions }] = await Promise.all([
    client.groups.list(options),
    client.admin.describeCluster(options),
  ]);
  const list = all.filter(({ group }) => group.toLowerCase().includes(filter.toLowerCase()));
  const first = list.slice(0, maxGroups);
  // Assume the worst case, in which every group consumes every partition.
  const concurrency = Math.ceil(maxRows / Math.max(1, partitions));
  const groups: (GroupInfo | undefined)[] = [];
  const deadlineMs = clock.now() + timeoutMs;
  while (groups.length < first.length && countRows(groups) < maxRows && clock.now() < deadlineMs) {
    const next = first.slice(groups.length, groups.length + concurrency);
    groups.push(...(await Promise.all(next.map(({ group }) => describe(client, group, options)))));
  }
  const found = groups.filter((group) => group !== undefined);
  return { count: list.length - groups.length + found.length, groups: found.map(toGroupView) };
}

function countRows(groups: readonly (GroupInfo | undefined)[]): number {
  return groups.reduce((sum, group) => sum + (group?.partitions.length ?? 0), 0);
}

/** Returns undefined if the group was deleted after it was listed. */
async function describe(
  client: Client,
  group: string,
  options: RequestOptions,
): Promise<GroupInfo | undefined> {
  try {
    return await client.groups.describe(group, options);
  } catch (caught) {
    if (HighwaterError.from(caught).code === 'UNKNOWN_GROUP') return undefined;
    throw caught;
  }
}

export function toGroupView({
  group,
  type,
  protocolType,
  state,
  members,
  partitions,
}: GroupInfo): GroupView {
  return {
    group,
    type,
    protocolType,
    state,
    members: members.map(({ memberId, clientId, clientHost, protocol, owned }) => ({
      memberId,
      clientId,
      clientHost,
      protocol,
      owned,
    })),
    partitions: partitions.map((row) => ({
      topic: row.topic,
      partition: row.partition,
      memberId: row.memberId,
      committedOffset: bigintToJson(row.committedOffset),
      highWatermark: bigintToJson(row.highWatermark),
      lagRecords: bigintToJson(row.lagRecords),
      lagMs: row.lagMs ?? null,
    })),
  };
}

function bigintToJson(value: bigint | undefined): string | null {
  return value === undefined ? null : String(value);
}
