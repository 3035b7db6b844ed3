/** Moves a group without members to another place in one topic. */
import { groupService } from '../../proto/generated/highwater/v1/group.ts';
import { partitionNumber } from '../../proto/model/ids.ts';
import { leaderEpoch } from '../../proto/model/offset.ts';
import type { ClientContext } from '../client-context.ts';
import { commitNote, partitionsThen } from '../consumer/commit-note.ts';
import type { CoordinatorClient } from '../consumer/group-line.ts';
import { withJson } from '../json.ts';
import { awaitTopic } from '../metadata/topic-lookup.ts';
import { type ReadStart, resolveStartInRange, selectPartitions } from '../reader/start-offsets.ts';
import { invalidRequest, rejectUnknownOptions, validateOptions } from '../validation.ts';

/** Where a group is to go on in one topic. */
export interface GroupReset {
  readonly topic: string;
  /** All of them if absent. */
  readonly partition?: number;
  readonly to: ReadStart;
  /** Says what would be done, if the group had no members by then, and does nothing. */
  readonly dryRun?: boolean;
}

const resetNames: Readonly<Record<keyof GroupReset, true>> = {
  topic: true,
  partition: true,
  to: true,
  dryRun: true,
};

/** What a reset does to one partition. */
export interface GroupResetStep {
  readonly topic: string;
  readonly partition: number;
  readonly from: bigint | undefined;
  readonly to: bigint;
}

/** Which group, where to, and the time for all of it together. */
export interface GroupResetRequest {
  readonly group: string;
  readonly reset: GroupReset;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

export async function resetGroup(
  parts: ClientContext,
  line: CoordinatorClient,
  { group, reset, timeoutMs, signal }: GroupResetRequest,
): Promise<GroupResetStep[]> {
  rejectUnknownOptions(validateOptions(reset, 'reset'), resetNames, 'reset');
  const { clock } = parts.runtime;
  const deadlineMs = clock.now() + timeoutMs;
  await awaitTopic(parts, reset.topic, { partition: reset.partition, signal, timeoutMs });
  const topic = parts.metadata.view.topicsByName.get(reset.topic);
  if (topic === undefined) throw invalidRequest(`no topic ${reset.topic}`);
  const places = await Promise.all(
    selectPartitions(topic, reset.partition).map(async (number) => {
      const partition = partitionNumber(number);
      const target = { context: parts, topic, partition, signal, deadlineMs };
      return { partition, start: await resolveStartInRange(target, reset.to) };
    }),
  );
  const request = { group, generation: 0, partitions: [] };
  const { offsets } = await line.call(groupService.fetchOffsets, request, deadlineMs - clock.now());
  const before = new Map(
    offsets
      .filter((one) => one.topicId === topic.topicId)
      .map((one) => [one.partition, one.position?.offset]),
  );
  const beganWith = partitionsThen(offsets).get(topic.topicId) ?? topic.partitions.length;
  if (reset.dryRun !== true) {
    const commits = places.map(({ partition, start }) => ({
      topicId: topic.topicId,
      topic: '',
      partition,
      position: { offset: start.offset, leaderEpoch: start.epoch ?? leaderEpoch(0) },
      note: commitNote(beganWith),
    }));
    const refusals = await line.commit(
      { group, member: '', generation: 0, offsets: commits, requestId: parts.calls.requestId() },
      deadlineMs - clock.now(),
    );
    const refusal = refusals.find((one) => one !== undefined);
    if (refusal !== undefined) throw refusal;
  }
  return places.map(({ partition, start }) => {
    const from = before.get(partition);
    return withJson({
      topic: topic.name,
      partition,
      from: from === undefined ? undefined : BigInt(from),
      to: BigInt(start.offset),
    });
  });
}
