/**
 * Rebuilds the quorum from one surviving controller after a majority has permanently lost its
 * storage, or to end a fork with that controller's history. This runs only when an operator calls
 * `cluster recover`.
 *
 * Changes committed beyond the survivor's log are lost, but brokers and clients may have seen them.
 * Recovery therefore makes sure that no number from the lost history is reused:
 *
 * - The log restarts with a snapshot far beyond its end. A broker at a lost revision receives the
 *   snapshot instead of a delta, and the jump signals it to keep logs that are no longer assigned
 *   to it.
 * - The term jumps, so that any remnant of the old quorum is stale.
 * - Every partition starts an election in a much higher leader epoch, which the replica with the
 *   most data wins. Partitions created later also start in such an epoch.
 * - Every broker is fenced until it sends a heartbeat, and each ISR moves to the ELR. After the
 *   election, only replicas with as much data as the winner stay eligible.
 * - Producer IDs skip past any blocks that may have been allocated.
 */

import { Fork } from '../../proto/generated/highwater/metadata/v1/records.ts';
import { recoveredHistory } from '../../proto/metadata/history.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { recoveryEpochJump, recoveryRevisionJump } from '../../proto/metadata/quorum-recovery.ts';
import {
  encodeChange,
  type MetadataRecord,
  type PartitionState,
  record,
} from '../../proto/metadata/records.ts';
import { snapshotRecords } from '../../proto/metadata/snapshot.ts';
import { isRetiredLevel, retiredLevelError } from '../../proto/model/cluster/feature-levels.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { producerId } from '../../proto/model/ids.ts';
import {
  type LogIndex,
  leaderEpoch,
  logIndex,
  partitionEpoch,
  revision,
  type Term,
  term,
} from '../../proto/model/offset.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import type { KeyValueStore } from '../../proto/runtime/key-value.ts';
import { silentLogger } from '../../proto/runtime/logger.ts';
import type { Voter } from '../raft/core/voter.ts';
import { loadQuorum, openQuorumStore } from '../raft/store.ts';
import { MetadataStateMachine } from './metadata-state-machine.ts';

export interface ControllerStoreSummary {
  readonly term: Term;
  /** The best survivor has the highest `lastTerm`, and among those the highest `lastIndex`. */
  readonly lastTerm: Term;
  readonly lastIndex: LogIndex;
  /** The first damaged index. `lastTerm` and `lastIndex` describe the log before it. */
  readonly damagedFrom: LogIndex | undefined;
  readonly voters: readonly Voter[];
  readonly image: MetadataImage;
  /** The fork that has halted this controller, if any. */
  readonly fork: Fork | undefined;
}

/** More producer IDs than the lost history can have allocated. */
const producerIdJump = 1_000_000_000;

/** The feature level at the end of a store's Raft log, or 0 if it has none. */
export function storedFeatureLevel(store: KeyValueStore): number {
  return loadQuorum(store).recovery.isEmpty ? 0 : inspectControllerStore(store).image.featureLevel;
}

/** Summarizes a controller's store without changing it. */
export function inspectControllerStore(store: KeyValueStore): ControllerStoreSummary {
  const { loaded, recovery } = loadQuorum(store);
  if (recovery.isEmpty)
    throw new HighwaterError(
      'INVALID_CONFIG',
      'this data directory has never belonged to a controller quorum',
    );
  const { snapshot, entries, base, hard } = loaded;
  const stateMachine = new MetadataStateMachine(silentLogger);
  if (snapshot !== undefined) stateMachine.restore(snapshot.data, snapshot.index);
  const after = entries.filter(({ index }) => index > (snapshot?.index ?? 0));
  stateMachine.apply(after);
  const configured = entries.findLast(({ body }) => body.kind === 'config')?.body;
  const last = entries.at(-1) ?? snapshot ?? base;
  return {
    term: hard.term,
    lastTerm: last.term,
    lastIndex: last.index,
    // Use the durable marker, since an earlier start may already have truncated the damage.
    damagedFrom: hard.damage === undefined ? undefined : logIndex(last.index + 1),
    voters: configured?.kind === 'config' ? configured.voters : (snapshot?.voters ?? []),
    image: stateMachine.image,
    fork: hard.halt && Fork.decode(hard.halt),
  };
}

/** Durably makes `self` the only voter. */
export async function recoverAsSoleVoter(store: KeyValueStore, self: Voter): Promise<void> {
  await restartLog(store, inspectControllerStore(store), [self]);
}

/**
 * Durably ends a fork with this controller's history. The voters stay: the others are halted, and
 * accept nothing but a recovered history.
 */
export async function chooseHistory(store: KeyValueStore): Promise<void> {
  const summary = inspectControllerStore(store);
  if (summary.fork === undefined)
    throw new HighwaterError(
      'INVALID_CONFIG',
      'this controller knows of no fork, so there is no history to choose; start it with the other nodes and run "highwater cluster health"',
    );
  await restartLog(store, summary, summary.voters);
}

async function restartLog(
  store: KeyValueStore,
  summary: ControllerStoreSummary,
  voters: readonly Voter[],
): Promise<void> {
  if (summary.image.clusterId === undefined)
    throw new HighwaterError(
      'CORRUPT_LOG',
      "this controller's metadata is unreadable, so recovering from it would lose all topics; choose another surviving controller",
    );
  const { featureLevel } = summary.image;
  if (isRetiredLevel(featureLevel))
    throw retiredLevelError("this controller's metadata", featureLevel);
  const newTerm = term(Math.max(summary.term, summary.lastTerm) + recoveryEpochJump);
  const index = logIndex(summary.lastIndex + recoveryRevisionJump);
  const data = Buffer.from(encodeChange(recoveredRecords(withNewHistory(summary, index), voters)));
  const snapshot = {
    index,
    term: newTerm,
    voters,
    bytes: data.length,
    checksum: crc32c(data),
    data,
  };
  const quorum = await openQuorumStore(store);
  await quorum.persist([
    { kind: 'persist-hard-state', hard: { term: newTerm, vote: undefined, damage: undefined } },
    { kind: 'install-snapshot', snapshot },
  ]);
}

/** Recoveries from different histories get different IDs, so they too are recognized as a fork. */
function withNewHistory({ image, fork }: ControllerStoreSummary, index: LogIndex): MetadataImage {
  const span = {
    id: crc32c(Buffer.from(`${index}`), image.history.digest),
    isChoice: fork !== undefined,
  };
  return { ...image, history: recoveredHistory(image.history, revision(index), span) };
}

/** Producer IDs are rewritten below, and broker states are restored by heartbeats. */
const omittedRecordKinds: ReadonlySet<string | undefined> = new Set([
  'producerIdsAllocated',
  'brokerUnfenced',
  'brokerStopping',
]);

/** Yields the image's snapshot records, with counters raised above the lost history. */
function* recoveredRecords(
  image: MetadataImage,
  members: readonly Voter[],
): IterableIterator<MetadataRecord> {
  const voters = members.map(({ id: _id, ...voter }) => ({ ...voter, isLearner: false }));
  for (const original of snapshotRecords(image)) {
    const { body } = original;
    if (body?.kind === 'clusterFormed') yield record('clusterFormed', { ...body.value, voters });
    else if (body?.kind === 'topicCreated' || body?.kind === 'partitionsAdded') {
      const partitions = body.value.partitions.map(withRecoveryElection);
      if (body.kind === 'topicCreated') yield record(body.kind, { ...body.value, partitions });
      else yield record(body.kind, { ...body.value, partitions });
    } else if (!omittedRecordKinds.has(body?.kind)) yield original;
  }
  const count = image.nextProducerId + producerIdJump;
  yield record('producerIdsAllocated', { first: producerId(0), count });
}

function withRecoveryElection(state: PartitionState): PartitionState {
  return {
    ...state,
    isr: [],
    elr: [...state.isr, ...state.elr],
    leader: undefined,
    successor: undefined,
    leaderEpoch: leaderEpoch(state.leaderEpoch + recoveryEpochJump),
    partitionEpoch: partitionEpoch(state.partitionEpoch + recoveryEpochJump),
    electionCause: 'operator',
  };
}
