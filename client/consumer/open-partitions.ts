/**
 * Where the partitions begin that a member is given: at the committed offset, else where the options say.
 * What the options say is committed before anything is read, so that a member which takes over before
 * the first commit begins there too, and not at what is the latest by then.
 *
 * Invariant: a partition begins nowhere below what this member was or will be told to be committed of it.
 * A commit of an earlier holding may still be tried while the member joins again; it is waited for.
 */
import type { OffsetCommit } from '../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { partitionNumber, type TopicId } from '../../proto/model/ids.ts';
import type { ClientContext } from '../client-context.ts';
import type { ClusterView, TopicView } from '../metadata/cluster-view.ts';
import { partitionKey } from '../metadata/cluster-view.ts';
import { placeAt, resolveStart, type StartPlace } from '../reader/start-offsets.ts';
import { partitionsThen, stretchOf } from './commit-note.ts';
import { commitsOf } from './commits-of.ts';
import type { ConsumerSettings } from './consumer-options.ts';
import { ReadEpochs, type Stretch } from './core/read-epochs.ts';
import type { CoordinatorClient } from './group-line.ts';
import type { OffsetCommitter } from './offset-committer.ts';
import { OwnedPartition } from './owned-partition.ts';

/** A partition of an assignment. */
export interface Given {
  readonly topicId: TopicId;
  readonly partition: number;
  readonly given: number;
}

export interface OpenOptions {
  readonly parts: ClientContext;
  readonly settings: ConsumerSettings;
  readonly line: CoordinatorClient;
  readonly committer: OffsetCommitter;
  readonly signal: AbortSignal;
  readonly generation: () => number;
  /** As this member found them when it began. */
  readonly topicsBefore: ClusterView['topicsById'];
}

/** Where the group goes on, and what it has read last before that. */
interface Committed {
  readonly start: StartPlace;
  readonly stretch: Stretch | undefined;
}

/** Those that are wanted and have begun, and why the rest has not. */
interface Opened {
  readonly taken: readonly OwnedPartition[];
  readonly failure: HighwaterError | undefined;
}

const topicMs = 10_000;
/** A leader that does not say where its partition begins holds up the others for so long; then it is asked anew. */
const startMs = 5_000;
/** Opened at the same time: as many as one question to a leader names. */
const openedAtOnce = 1_000;

/** Finds where each begins; what is no longer wanted by then is left out. */
export async function openPartitions(
  options: OpenOptions,
  coming: readonly Given[],
  isWanted: (one: Given) => boolean,
): Promise<Opened> {
  await Promise.all(
    coming.map((one) => options.committer.settled(partitionKey(one.topicId, one.partition))),
  );
  const { line, settings, generation } = options;
  const asking = { group: settings.group, generation: generation() };
  const commits = await commitsOf(line, asking, coming);
  const committed = placesOf(commits);
  const isWhole = coming.every((one) => committed.has(partitionKey(one.topicId, one.partition)));
  const isAsked = !isWhole && settings.from === 'latest';
  const beganWith = partitionsThen(isAsked ? await commitsOf(line, asking, []) : commits);
  const opened: { readonly one: Given; readonly owned: OwnedPartition }[] = [];
  let failure: HighwaterError | undefined;
  for (let from = 0; from < coming.length && failure === undefined; from += openedAtOnce) {
    const some = coming.slice(from, from + openedAtOnce).map(async (one) => {
      const at = committed.get(partitionKey(one.topicId, one.partition));
      const owned = await open(options, { ...one, beganWith: beganWith.get(one.topicId) }, at);
      if (at === undefined && isWanted(one)) await pin(options, owned);
      return { one, owned };
    });
    for (const outcome of await Promise.allSettled(some)) {
      if (outcome.status === 'fulfilled') opened.push(outcome.value);
      // One that passes is not to hide one that the user has to be told.
      else if (failure?.retriable !== false) failure = HighwaterError.from(outcome.reason);
    }
  }
  return { taken: opened.flatMap(({ one, owned }) => (isWanted(one) ? [owned] : [])), failure };
}

async function open(
  options: OpenOptions,
  one: Given & { readonly beganWith: number | undefined },
  at: Committed | undefined,
): Promise<OwnedPartition> {
  const topic = await topicOf(options, one);
  const { parts, settings, signal } = options;
  const deadlineMs = parts.runtime.clock.now() + startMs;
  const target = {
    context: parts,
    topic,
    partition: partitionNumber(one.partition),
    signal,
    deadlineMs,
  };
  const before = options.topicsBefore.get(one.topicId)?.partitions.length ?? 0;
  const { beganWith = before } = one;
  // All of a partition that was made since was written after the group had asked for the latest.
  const isNew = one.partition >= Math.min(before, beganWith);
  const start = at?.start ?? (await resolveStart(target, isNew ? 'earliest' : settings.from));
  const owned = new OwnedPartition(topic, one.partition, one.given, start);
  owned.partitionsThen = beganWith;
  owned.committed = at?.start.offset;
  owned.epochs = new ReadEpochs(at?.stretch);
  return owned;
}

async function topicOf({ parts, signal }: OpenOptions, one: Given): Promise<TopicView> {
  const { metadata, runtime: machine } = parts;
  const isKnown = await metadata.waitFor(
    (view) => view.topicsById.get(one.topicId)?.partitions[one.partition] !== undefined,
    machine.clock.now() + topicMs,
    signal,
  );
  const topic = metadata.view.topicsById.get(one.topicId);
  if (isKnown && topic !== undefined) return topic;
  throw new HighwaterError('UNKNOWN_TOPIC', `topic ${one.topicId} is not known here`);
}

/** The earliest is the same for the next member, as long as it is the beginning of the log; the latest never is. */
async function pin({ committer, settings }: OpenOptions, owned: OwnedPartition): Promise<void> {
  if (owned.next.offset > 0 || settings.from === 'latest') await committer.pin(owned);
}

function placesOf(commits: readonly OffsetCommit[]): ReadonlyMap<string, Committed> {
  const found = new Map<string, Committed>();
  for (const { topicId, partition, position, note } of commits) {
    if (position === undefined) continue;
    found.set(partitionKey(topicId, partition), {
      start: placeAt(position),
      stretch: stretchOf(note),
    });
  }
  return found;
}
