import { type MetadataImage, topicNamed } from '../../../proto/metadata/image.ts';
import type { PartitionNumber, TopicId } from '../../../proto/model/ids.ts';
import type { GroupRecord, GroupState, ShareMember } from './core/group-state.ts';
import {
  decideShareHeartbeat,
  rankSubscribers,
  type ShareHeartbeat,
  type SubscriberRanks,
  sharedPartitions,
} from './core/share.ts';
import type { GroupHost } from './group-host.ts';

/** A share group's member with its partitions. */
export interface AssignedShareMember extends ShareMember {
  readonly assigned: readonly {
    readonly topicId: TopicId;
    readonly topic: string;
    readonly partitions: readonly PartitionNumber[];
  }[];
}

/**
 * Drives the share groups of one coordinator. A share group is in the log only while it has
 * members. Its settings are cluster metadata, and its progress is in `__queues`.
 */
export class ShareGroups {
  readonly #host: GroupHost;
  readonly #image: () => MetadataImage;
  /** Cached until the group changes, so that a heartbeat does not visit every member. */
  readonly #ranks = new Map<string, SubscriberRanks>();

  constructor(host: GroupHost, image: () => MetadataImage) {
    this.#host = host;
    this.#image = image;
  }

  /** Joins, resubscribes or extends the member's session, and resolves to its assignment. */
  async heartbeat(
    group: string,
    heartbeat: ShareHeartbeat,
    principal?: string,
  ): Promise<AssignedShareMember['assigned']> {
    const host = this.#host;
    const { memberId } = heartbeat;
    const state = host.open(group);
    host.sessions.touch(group, memberId);
    const decision = decideShareHeartbeat(state, heartbeat);
    if (decision.kind === 'rejected') return host.reject(decision);
    if (decision.records.length > 0) {
      host.writer.checkWritable();
      host.charge(group, decision.records, principal);
      if (!state.shareMembers.has(memberId)) host.log('member-joined', state, [memberId]);
      host.sessions.expect(group, memberId);
      this.#write(group, decision.records);
    }
    const assigned = this.#assignment(host.groups.get(group) ?? state, memberId);
    await host.committed();
    return assigned;
  }

  /** Succeeds for an unknown member too, so that it can be retried. */
  async leave(group: string, memberId: string): Promise<boolean> {
    const state = this.#host.open(group);
    const isMember = state.shareMembers.has(memberId);
    if (isMember) {
      this.#host.writer.checkWritable();
      this.#remove(state, [memberId], 'member-left');
    }
    await this.#host.committed();
    return isMember;
  }

  async members(group: string): Promise<AssignedShareMember[]> {
    const state = this.#host.open(group);
    const members = Array.from(state.shareMembers.values(), (member) => ({
      ...member,
      assigned: this.#assignment(state, member.memberId),
    }));
    await this.#host.committed();
    return members;
  }

  /** Removes members whose sessions have timed out. The caller has checked that the log is writable. */
  expire(state: GroupState, members: readonly string[]): void {
    this.#remove(state, members, 'member-expired');
  }

  #assignment(
    { group, shareMembers }: GroupState,
    memberId: string,
  ): AssignedShareMember['assigned'] {
    const ranks = this.#ranks.getOrInsertComputed(group, () =>
      rankSubscribers(shareMembers.values()),
    );
    return (shareMembers.get(memberId)?.topics ?? []).flatMap((name) => {
      const topic = topicNamed(this.#image(), name);
      const subscribers = ranks.get(name);
      if (topic === undefined || topic.isInternal || subscribers === undefined) return [];
      const partitions = sharedPartitions(
        subscribers.get(memberId) ?? 0,
        subscribers.size,
        topic.partitions.size,
      );
      return { topicId: topic.topicId, topic: name, partitions };
    });
  }

  #remove(
    state: GroupState,
    members: readonly string[],
    event: 'member-left' | 'member-expired',
  ): void {
    const { group } = state;
    this.#host.log(event, state, members);
    for (const memberId of members) this.#host.sessions.remove(group, memberId);
    this.#write(
      group,
      members.map((memberId) => ({ kind: 'member-removed', group, memberId })),
    );
  }

  /** Responses wait for the commit themselves. */
  #write(group: string, records: readonly GroupRecord[]): void {
    this.#ranks.delete(group);
    this.#host.write(records, () => undefined);
  }
}
