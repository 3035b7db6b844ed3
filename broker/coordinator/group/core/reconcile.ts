/**
 * From who wants what to who holds what, one careful step at a time: what a member is not to keep is
 * taken back first and given on only when nobody holds it any more.
 */
import { type MetadataImage, topicNamed } from '../../../../proto/metadata/image.ts';
import { type AssignableTopic, assign } from './assignor.ts';
import type {
  AssignorName,
  GroupRecord,
  GroupState,
  Held,
  Member,
  PartitionKey,
  Subscription,
} from './group-state.ts';
import { matchedTopics } from './matched-topics.ts';
import { bounded, partitionsMax } from './partition-bound.ts';
import { everyGroupRule, type GroupRules } from './rules.ts';

/** A group as a decision wants it: members before partitions are given and taken. */
export interface Draft {
  readonly members: Map<string, Member>;
  assignor: AssignorName;
  /** The targets are to be worked out anew. */
  retargets: boolean;
  readonly rules: GroupRules;
}

/** A draft that changes nothing. */
export function draftOf(group: GroupState, rules: GroupRules = everyGroupRule): Draft {
  return { members: new Map(group.members), assignor: group.assignor, retargets: false, rules };
}

/** What the draft makes of the group, as records; none if nothing changes. */
export function reconcile(group: GroupState, draft: Draft, image: MetadataImage): GroupRecord[] {
  const generation = group.generation + 1;
  if (draft.retargets) retarget(draft, image);
  takeBack(draft, generation);
  giveOut(draft, generation, takenIn(draft), ({ target }) => target);
  return difference(group, draft);
}

/**
 * The same where nothing has changed but that these were released: all else is as the last decision left it. Every
 * member releases something for each that joins, so that this must not cost all partitions of the group.
 */
export function handOn(
  group: GroupState,
  draft: Draft,
  released: readonly PartitionKey[],
): GroupRecord[] {
  const generation = group.generation + 1;
  giveOut(draft, generation, new Set(), ({ target }) => released.filter((key) => target.has(key)));
  // Others may have waited for the room.
  if (roomIn(group) <= 0 && roomIn(draft) > 0)
    giveOut(draft, generation, takenIn(draft), ({ target }) => target);
  return difference(group, draft);
}

/**
 * The topics that a member subscribes to and that exist, in order of their names. Found once for all members
 * that subscribe alike: a pattern is held against the name of every topic.
 */
export function topicsIn(image: MetadataImage): (member: Member) => readonly AssignableTopic[] {
  const known = new Map<string, readonly AssignableTopic[]>();
  return ({ subscription }) => {
    const key = JSON.stringify(subscription);
    const topics = known.get(key) ?? topicsOf(subscription, image);
    known.set(key, topics);
    return topics;
  };
}

/** Whether a member of a group reads a topic that came, went or grew between the two images. */
export function concernedBy(
  before: MetadataImage,
  after: MetadataImage,
): (group: GroupState) => boolean {
  const [then, now] = [topicsIn(before), topicsIn(after)];
  return ({ members }) => [...members.values()].some((one) => !isSameList(then(one), now(one)));
}

function isSameList(a: readonly AssignableTopic[], b: readonly AssignableTopic[]): boolean {
  if (a.length !== b.length) return false;
  return a.every(
    (one, at) => one.topicId === b[at]?.topicId && one.partitions === b[at].partitions,
  );
}

function topicsOf(subscription: Subscription, image: MetadataImage): AssignableTopic[] {
  const found = new Map<string, AssignableTopic>();
  const take = (topic: ReturnType<typeof topicNamed>): void => {
    if (topic === undefined || topic.isInternal) return;
    const { topicId, name } = topic;
    found.set(name, { topicId, name, partitions: topic.partitions.size });
  };
  for (const name of subscription.topics) take(topicNamed(image, name));
  for (const topic of matchedTopics(subscription, image.topics)) take(topic);
  return [...found.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

function retarget(draft: Draft, image: MetadataImage): void {
  const topicsOfMember = topicsIn(image);
  const candidates = Array.from(draft.members.values(), (member) => ({
    member: member.member,
    instance: member.instance,
    topics: topicsOfMember(member),
    target: member.target,
  }));
  for (const [name, target] of assign(draft.assignor, bounded(candidates))) {
    const member = draft.members.get(name);
    if (member !== undefined && !isSameSet(member.target, target))
      draft.members.set(name, { ...member, target });
  }
}

/** Asks for the release of what is held and not wanted; what is wanted again is kept. */
function takeBack(draft: Draft, generation: number): void {
  for (const [name, member] of draft.members) {
    let held: Map<PartitionKey, Held> | undefined;
    for (const [key, one] of member.held) {
      const isWanted = member.target.has(key);
      if (isWanted === (one.revoked === undefined)) continue;
      held ??= new Map(member.held);
      held.set(key, { given: one.given, revoked: isWanted ? undefined : generation });
    }
    if (held !== undefined) draft.members.set(name, { ...member, held });
  }
}

function takenIn(draft: Draft): Set<PartitionKey> {
  const taken = new Set<PartitionKey>();
  if (draft.rules.takesBackFirst) {
    for (const { held } of draft.members.values()) for (const key of held.keys()) taken.add(key);
  }
  return taken;
}

/** What is not released counts, wanted or not: else a member's record could outgrow what is read again. */
function roomIn({ members }: GroupState | Draft): number {
  let room = partitionsMax;
  for (const { held } of members.values()) room -= held.size;
  return room;
}

/** Gives what nobody holds to the member that is to hold it, as far as the group has room. */
function giveOut(
  draft: Draft,
  generation: number,
  taken: Set<PartitionKey>,
  wantedBy: (member: Member) => Iterable<PartitionKey>,
): void {
  let room = roomIn(draft);
  for (const [name, member] of draft.members) {
    let held: Map<PartitionKey, Held> | undefined;
    for (const key of wantedBy(member)) {
      if (room <= 0) break;
      if (taken.has(key) || member.held.has(key)) continue;
      room--;
      taken.add(key);
      held ??= new Map(member.held);
      held.set(key, { given: generation, revoked: undefined });
    }
    if (held !== undefined) draft.members.set(name, { ...member, held });
  }
}

/** The draft as it is, as records of the next generation; none if nothing changes. */
export function difference(group: GroupState, draft: Draft): GroupRecord[] {
  const generation = group.generation + 1;
  const records: GroupRecord[] = [];
  const name = group.group;
  for (const member of group.members.keys())
    if (!draft.members.has(member)) records.push({ kind: 'member-removed', group: name, member });
  for (const [key, member] of draft.members)
    if (group.members.get(key) !== member) records.push({ kind: 'member', group: name, member });
  if (records.length === 0 && draft.assignor === group.assignor) return [];
  return [{ kind: 'head', group: name, generation, assignor: draft.assignor }, ...records];
}

function isSameSet(a: ReadonlySet<PartitionKey>, b: ReadonlySet<PartitionKey>): boolean {
  if (a.size !== b.size) return false;
  for (const key of a) if (!b.has(key)) return false;
  return true;
}
