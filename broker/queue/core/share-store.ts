/**
 * The stored share partitions of one `__queues` partition, and the fencing of their writers.
 *
 * A leader opens a session before it reads the state. From then on, no write of an earlier session
 * is applied. Writes are numbered, so a delayed copy cannot undo a later one. Blocks are opaque here.
 */

import type { QueueImage } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import {
  type PartitionKey,
  parsePartitionKey,
  partitionKey,
  partitionNumber,
  type TopicIdPartition,
  type TopicRef,
} from '../../../proto/model/ids.ts';
import { anonymousName, type StateCharge } from '../../../proto/model/limits/client-state.ts';
import { type LeaderEpoch, leaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import { copyUnpooled } from '../../../proto/model/primitives/buffer-retention.ts';
import type { Steps } from '../../../proto/model/primitives/steps.ts';

export interface ShareId extends TopicIdPartition {
  readonly queueId: string;
}

export interface SharePosition {
  readonly startOffset: Offset;
  readonly scanOffset: Offset;
  /** The leader epoch of the record before `scanOffset`, or 0 if unknown. */
  readonly scanEpoch: LeaderEpoch;
  readonly deadCount: number;
}

export interface ShareHead {
  /** The principal that is charged for the share partition. */
  readonly owner: string;
  readonly leaderEpoch: number;
  readonly session: string;
  readonly sequence: number;
  /** A queue or topic that is missing from the metadata at this revision or later was deleted. */
  readonly revision: number;
  readonly position?: SharePosition | undefined;
  /** How many partitions the topic had when the queue began to read it. */
  readonly partitionCount: number;
}

/** An empty value deletes the block. */
export interface EncodedBlock {
  readonly block: number;
  readonly value: Buffer;
}

/** Says that a queue's progress may have been lost: see `lost-progress.ts`. */
interface QueueLoss {
  /** The queue's topics at the time. */
  readonly topics: readonly string[];
  /** The topics whose progress an operator has deleted since. */
  readonly resetTopicIds: readonly string[];
}

export type QueueRecord =
  | { readonly kind: 'head'; readonly share: string; readonly head: ShareHead | undefined }
  | ({ readonly kind: 'block'; readonly share: string } & EncodedBlock)
  | { readonly kind: 'loss'; readonly queueId: string; readonly loss: QueueLoss | undefined }
  | { readonly kind: 'election'; readonly uncleanEpoch: number }
  | { readonly kind: 'no-op' };

/** All maps but `losses` are keyed by `shareKey`. */
export interface ShareStore {
  readonly heads: Map<string, ShareHead>;
  readonly blocks: Map<string, Map<number, Buffer>>;
  /** What the blocks are charged. */
  readonly blockBytes: Map<string, number>;
  /** By queue ID. */
  readonly losses: Map<string, QueueLoss>;
  /** The latest unclean election that `losses` accounts for, or 0. */
  uncleanEpoch: number;
}

interface SessionRequest {
  readonly share: string;
  readonly session: string;
  readonly position?: SharePosition | undefined;
}

const maxPageBlocks = 1_000;
const targetPageBytes = 512 * 1024;
export const beginning: SharePosition = {
  startOffset: offset(0),
  scanOffset: offset(0),
  scanEpoch: leaderEpoch(0),
  deadCount: 0,
};
const lostHead: ShareHead = {
  // The next session names the owner again.
  owner: anonymousName,
  leaderEpoch: 0,
  session: '',
  sequence: 0,
  revision: 0,
  partitionCount: 0,
};

export function shareKey({ queueId, topicId, partition }: ShareId): string {
  return `${queueId}/${partitionKey(topicId, partition)}`;
}

export function queueIdOf(key: string): string {
  return key.slice(0, key.indexOf('/'));
}

export function parseShareKey(key: string): ShareId {
  const slash = key.indexOf('/');
  return {
    queueId: key.slice(0, slash),
    ...parsePartitionKey(key.slice(slash + 1) as PartitionKey),
  };
}

/**
 * The heap of a share partition, here and on its leader. The coordinator counts both, because it alone
 * can tell a new share partition from one that has changed leaders.
 */
const sharePartitionBytes = 10_240;

/** The heap of a stored block. Its contents are outside the heap, and count a sixteenth. */
function blockBytes(length: number): number {
  return length === 0 ? 0 : 256 + Math.ceil(length / 16);
}

export function shareCharge(store: ShareStore, share: string): StateCharge | undefined {
  const head = store.heads.get(share);
  return (
    head && { owner: head.owner, bytes: sharePartitionBytes + (store.blockBytes.get(share) ?? 0) }
  );
}

export function replayQueueRecord(store: ShareStore, record: QueueRecord): void {
  if (record.kind === 'no-op') return;
  if (record.kind === 'election') {
    store.uncleanEpoch = record.uncleanEpoch;
    return;
  }
  if (record.kind === 'loss') {
    if (record.loss === undefined) store.losses.delete(record.queueId);
    else store.losses.set(record.queueId, record.loss);
    return;
  }
  const { share } = record;
  if (record.kind === 'head') {
    if (record.head === undefined) store.heads.delete(share);
    else store.heads.set(share, record.head);
    return;
  }
  const blocks = store.blocks.get(share) ?? new Map<number, Buffer>();
  const added = blockBytes(record.value.length) - blockBytes(blocks.get(record.block)?.length ?? 0);
  store.blockBytes.set(share, (store.blockBytes.get(share) ?? 0) + added);
  if (record.value.length === 0) blocks.delete(record.block);
  else blocks.set(record.block, copyUnpooled(record.value));
  if (blocks.size === 0) {
    store.blocks.delete(share);
    store.blockBytes.delete(share);
  } else store.blocks.set(share, blocks);
}

/** Where a queue starts without a stored position. A recreated topic is newer than the queue, and is read in full. */
export function startInTopic(
  { settings, topicIds }: QueueImage,
  { topic, topicId }: TopicRef,
): QueueImage['settings']['from'] {
  const isRecreated = (topicIds.get(topic) ?? topicId) !== topicId;
  return isRecreated ? 'earliest' : settings.from;
}

/**
 * Returns the head of a new session. The request's position applies only to a new share partition,
 * and only if its partition existed when the queue began to read the topic. A later one is read in full.
 */
export function decideOpen(
  store: ShareStore,
  request: SessionRequest &
    Pick<ShareHead, 'owner' | 'leaderEpoch' | 'revision' | 'partitionCount'>,
): ShareHead {
  const { share, session, revision } = request;
  const head = store.heads.get(share);
  if (head !== undefined && request.leaderEpoch < head.leaderEpoch) throw fenced();
  const id = parseShareKey(share);
  const { partitionCount } = head ?? anyHeadOfTopic(store, id, request.partitionCount) ?? request;
  return {
    owner: request.owner,
    leaderEpoch: request.leaderEpoch,
    session,
    sequence: 0,
    revision,
    position: head?.position ?? (id.partition < partitionCount ? request.position : beginning),
    partitionCount,
  };
}

/** The room that opening needs. A topic's first share partition needs room for all, so that none or all start. */
export function bytesToOpen(
  store: ShareStore,
  { share, partitionCount }: { readonly share: string; readonly partitionCount: number },
): number {
  if (store.heads.has(share)) return 0;
  const isFirst = anyHeadOfTopic(store, parseShareKey(share), partitionCount) === undefined;
  return sharePartitionBytes * (isFirst ? Math.max(1, partitionCount) : 1);
}

function anyHeadOfTopic(
  store: ShareStore,
  id: ShareId,
  partitionCount: number,
): ShareHead | undefined {
  for (let index = 0; index < partitionCount; index++) {
    const head = store.heads.get(shareKey({ ...id, partition: partitionNumber(index) }));
    if (head !== undefined) return head;
  }
  return undefined;
}

/** A repeated write yields no records. */
export function decideWrite(
  store: ShareStore,
  request: SessionRequest & { readonly sequence: number; readonly blocks: readonly EncodedBlock[] },
): QueueRecord[] {
  const head = headOfSession(store, request);
  const { share, sequence, position = head.position } = request;
  if (sequence <= head.sequence) return [];
  // An earlier write is missing. Either this write overtook it and will be sent again, or an unclean election
  // in `__queues` lost it and the leader must reload the state.
  if (sequence > head.sequence + 1) throw fenced();
  const stored = store.blocks.get(share);
  const changed = request.blocks.filter(
    ({ block, value }) => value.length > 0 || stored?.has(block),
  );
  return [
    ...changed.map((block) => ({ kind: 'block', share, ...block }) as const),
    { kind: 'head', share, head: { ...head, sequence, position } },
  ];
}

/** A part of a share partition's state in a backup. The blocks before `fromBlock` are kept. */
export interface RestoredBlocks {
  readonly fromBlock?: number | undefined;
  readonly blocks: readonly EncodedBlock[];
}

/** Ends the session, and starts again at the request's position. Without one, deletes everything. */
export function decideReplace(
  store: ShareStore,
  request: SessionRequest & Partial<RestoredBlocks>,
): QueueRecord[] {
  const { share, position, fromBlock, blocks = [] } = request;
  const head = { ...headOfSession(store, request), session: '', position };
  if (position === undefined) return shareRemoval(store, share);
  // With the head first, an interrupted reset repeats records instead of skipping them.
  return [
    { kind: 'head', share, head },
    ...blockRemovals(store, share, fromBlock),
    ...blocks.map((block) => ({ kind: 'block', share, ...block }) as const),
  ];
}

/**
 * Starts again at the first unfinished record, after a part of the state was lost. The records of a
 * missing block would otherwise count as finished (rule coordinator-repair-finishes-no-job).
 */
export function rewindShare(store: ShareStore, share: string): QueueRecord[] {
  const known = store.heads.get(share) ?? lostHead;
  const { startOffset, deadCount } = known.position ?? beginning;
  const position = { ...beginning, startOffset, scanOffset: startOffset, deadCount };
  const head = { ...known, session: '', position };
  return [{ kind: 'head', share, head }, ...blockRemovals(store, share)];
}

export function shareRemoval(store: ShareStore, share: string): QueueRecord[] {
  return [...blockRemovals(store, share), { kind: 'head', share, head: undefined }];
}

export function readBlocks(
  store: ShareStore,
  request: SessionRequest & { readonly fromBlock: number },
): EncodedBlock[] {
  headOfSession(store, request);
  const all = Array.from(store.blocks.get(request.share) ?? [], ([block, value]) => ({
    block,
    value,
  }));
  return takePage(
    all.filter(({ block }) => block >= request.fromBlock).sort((a, b) => a.block - b.block),
  );
}

export interface SharesCopy {
  readonly shares: { readonly share: string; readonly position: SharePosition }[];
  readonly blocks: (EncodedBlock & { readonly share: string })[];
}

/** Lists the share partitions for a backup. A position and its blocks are taken in the same step. */
export function* copyShares(store: ShareStore): Steps<SharesCopy> {
  const copy: SharesCopy = { shares: [], blocks: [] };
  for (const share of [...store.heads.keys()]) {
    const position = store.heads.get(share)?.position;
    if (position === undefined) continue;
    const blocks = store.blocks.get(share) ?? new Map<number, Buffer>();
    copy.shares.push({ share, position });
    for (const [block, value] of blocks) copy.blocks.push({ share, block, value });
    yield 1 + blocks.size;
  }
  return copy;
}

/** Removes and returns as many leading blocks as one call may carry. */
export function takePage(blocks: EncodedBlock[]): EncodedBlock[] {
  let count = 0;
  let bytes = 0;
  for (const { value } of blocks) {
    bytes += value.length;
    if (++count === maxPageBlocks || bytes >= targetPageBytes) break;
  }
  return blocks.splice(0, count);
}

function blockRemovals(store: ShareStore, share: string, fromBlock = 0): QueueRecord[] {
  const value = Buffer.alloc(0);
  return [...(store.blocks.get(share)?.keys() ?? [])]
    .filter((block) => block >= fromBlock)
    .map((block) => ({ kind: 'block', share, block, value }));
}

function headOfSession(store: ShareStore, { share, session }: SessionRequest): ShareHead {
  const head = store.heads.get(share);
  if (head === undefined || head.session !== session) throw fenced();
  return head;
}

function fenced(): HighwaterError {
  return new HighwaterError(
    'QUEUE_STATE_FENCED',
    "another leader or a reset has taken over the queue's state",
  );
}
