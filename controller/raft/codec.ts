/**
 * Converts between the Raft core's types and their protobuf forms.
 *
 * A message is one peer-link frame: a small protobuf header, plus command or snapshot data as an
 * opaque payload. The store reuses the conversions for voters, entries and snapshot metadata.
 */
import {
  type RaftEntry,
  RaftMessage,
  type RaftSnapshotHead,
  type RaftVoter,
} from '../../proto/generated/highwater/peer/v1/raft.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type LogIndex, logIndex } from '../../proto/model/offset.ts';
import { copyUnpooled } from '../../proto/model/primitives/buffer-retention.ts';
import type { EntryBody, LogEntry } from './core/log.ts';
import type { AppendRequest, Envelope, MessageBody, SnapshotHead } from './core/messages.ts';
import { nodeIdOf, storageIdOf, type Voter, type VoterId, voterId } from './core/voter.ts';

type WireBody = NonNullable<RaftMessage['body']>;
type WireAppend = Extract<WireBody, { kind: 'appendRequest' }>['value'];

interface RaftFrame {
  readonly header: Uint8Array;
  readonly payload: readonly Uint8Array[];
}

export function encodeMessage({ from, to, term, body, history }: Envelope): RaftFrame {
  const [header] = RaftMessage.encode({
    fromNode: nodeIdOf(from),
    fromStorage: storageIdOf(from),
    toNode: nodeIdOf(to),
    toStorage: storageIdOf(to),
    term,
    body: messageBodyToWire(body),
    history,
  });
  if (header === undefined)
    throw malformedError('encoding the Raft envelope produced no bytes; this is a bug');
  return { header, payload: payloadOf(body) };
}

/** Throws INVALID_REQUEST if the frame is not a complete, valid message. */
export function decodeMessage(header: Uint8Array, payload: Uint8Array): Envelope {
  const message = RaftMessage.decode(header);
  if (message.body === undefined) throw malformedError('unknown message type');
  const values: readonly unknown[] = Object.values(message.body.value);
  checkCounters(message.term, ...values);
  return {
    from: voterId(message.fromNode, message.fromStorage),
    to: voterId(message.toNode, message.toStorage),
    term: message.term,
    body: messageBodyFromWire(message.body, payload),
    ...(message.history && { history: message.history }),
  };
}

/** No real term or index gets this large, and counting on from it could overflow (rule exact-terms-and-epochs). */
const maxCounter = 2 ** 52;

function checkCounters(...values: readonly unknown[]): void {
  for (const value of values) {
    if (typeof value === 'number' && value > maxCounter)
      throw malformedError(`counter ${value} exceeds the limit of ${maxCounter}`);
  }
}

function payloadOf(body: MessageBody): readonly Uint8Array[] {
  if ('data' in body) return [body.data];
  if (!('entries' in body)) return [];
  return body.entries.flatMap((entry) => (entry.body.kind === 'command' ? [entry.body.data] : []));
}

function messageBodyToWire(body: MessageBody): WireBody {
  switch (body.kind) {
    case 'pre-vote-request': {
      const { campaign, last } = body;
      const value = { campaign, lastIndex: last.index, lastTerm: last.term };
      return { kind: 'preVoteRequest', value };
    }
    case 'pre-vote-response':
      return { kind: 'preVoteResponse', value: body };
    case 'vote-request': {
      const { isTransfer, last } = body;
      const value = { isTransfer, lastIndex: last.index, lastTerm: last.term };
      return { kind: 'voteRequest', value };
    }
    case 'vote-response':
      return { kind: 'voteResponse', value: body };
    case 'append-request':
      return { kind: 'appendRequest', value: appendToWire(body) };
    case 'append-accepted':
      return { kind: 'appendAccepted', value: body };
    case 'append-rejected': {
      const { rejectedIndex, hint, round } = body;
      const value = { rejectedIndex, hintIndex: hint.index, hintTerm: hint.term, round };
      return { kind: 'appendRejected', value };
    }
    case 'snapshot-chunk': {
      const { head, offset, round } = body;
      return { kind: 'snapshotChunk', value: { head: headToWire(head), offset, round } };
    }
    case 'snapshot-progress':
      return { kind: 'snapshotProgress', value: body };
    case 'timeout-now':
      return { kind: 'timeoutNow', value: {} };
    case 'repair-request': {
      const value = { ...body, lastIndex: body.last.index, lastTerm: body.last.term };
      return { kind: 'repairRequest', value };
    }
    case 'repair-entries':
      return {
        kind: 'repairEntries',
        value: appendToWire({ ...body, commitIndex: logIndex(0), round: 0 }),
      };
    case 'repair-chunk':
      return {
        kind: 'repairChunk',
        value: { head: headToWire(body.head), offset: body.offset, round: 0 },
      };
  }
}

function messageBodyFromWire({ kind, value }: WireBody, payload: Uint8Array): MessageBody {
  switch (kind) {
    case 'preVoteRequest': {
      const last = { index: value.lastIndex, term: value.lastTerm };
      return { kind: 'pre-vote-request', campaign: value.campaign, last };
    }
    case 'preVoteResponse':
      return { kind: 'pre-vote-response', campaign: value.campaign, isGranted: value.isGranted };
    case 'voteRequest': {
      const last = { index: value.lastIndex, term: value.lastTerm };
      return { kind: 'vote-request', last, isTransfer: value.isTransfer };
    }
    case 'voteResponse':
      return { kind: 'vote-response', isGranted: value.isGranted };
    case 'appendRequest':
      return appendFromWire(value, payload);
    case 'appendAccepted':
      return { kind: 'append-accepted', matchIndex: value.matchIndex, round: value.round };
    case 'appendRejected': {
      const hint = { index: value.hintIndex, term: value.hintTerm };
      const { rejectedIndex, round } = value;
      return { kind: 'append-rejected', rejectedIndex, hint, round };
    }
    case 'snapshotChunk': {
      const { offset, round } = value;
      return {
        kind: 'snapshot-chunk',
        head: checkedHeadFromWire(value.head),
        offset,
        data: payload,
        round,
      };
    }
    case 'snapshotProgress': {
      const { index, offset, round } = value;
      return { kind: 'snapshot-progress', index, offset, round };
    }
    case 'timeoutNow':
      return { kind: 'timeout-now' };
    case 'repairRequest': {
      const { lastIndex: index, lastTerm: term, ...rest } = value;
      return { kind: 'repair-request', last: { index, term }, ...rest };
    }
    case 'repairEntries': {
      const { previous, entries } = appendFromWire(value, payload);
      return { kind: 'repair-entries', previous, entries };
    }
    case 'repairChunk':
      return {
        kind: 'repair-chunk',
        head: checkedHeadFromWire(value.head),
        offset: value.offset,
        data: payload,
      };
  }
}

function checkedHeadFromWire(head: RaftSnapshotHead | undefined): SnapshotHead {
  checkCounters(head?.index, head?.term);
  return headFromWire(head);
}

function appendToWire({
  previous,
  entries,
  commitIndex,
  round,
}: Omit<AppendRequest, 'kind'>): WireAppend {
  return {
    previousIndex: previous.index,
    previousTerm: previous.term,
    entries: entries.map(entryToWire),
    commitIndex,
    round,
  };
}

/**
 * The payload holds the entries' data back to back. Each is copied, because the log may keep it for
 * months and must not pin the receive buffer.
 */
function appendFromWire(value: WireAppend, payload: Uint8Array): AppendRequest {
  let index: LogIndex = value.previousIndex;
  let position = 0;
  const entries: LogEntry[] = value.entries.map((entry) => {
    checkCounters(entry.term);
    index = logIndex(index + 1);
    const data = copyUnpooled(payload.subarray(position, position + entry.dataBytes));
    position += entry.dataBytes;
    return { index, term: entry.term, body: entryBodyFromWire(entry, data) };
  });
  if (position !== payload.length)
    throw malformedError(
      `the payload has ${payload.length} bytes, but its entries declare ${position}`,
    );
  const previous = { index: value.previousIndex, term: value.previousTerm };
  const { commitIndex, round } = value;
  return { kind: 'append-request', previous, entries, commitIndex, round };
}

function voterToWire({ nodeId, storageId, host, port }: Voter): RaftVoter {
  return { nodeId, storageId, host, port };
}

export function voterFromWire({ nodeId, storageId, host, port }: RaftVoter): Voter {
  if (nodeId < 1 || storageId === '') throw malformedError('a voter has no node ID or storage ID');
  return { id: voterId(nodeId, storageId), nodeId, storageId, host, port };
}

/** Encodes a voter ID as a voter with an empty address. */
export function identityToWire(id: VoterId): RaftVoter {
  return { nodeId: nodeIdOf(id), storageId: storageIdOf(id), host: '', port: 0 };
}

/** Encodes an entry without its index and data, which are carried separately. */
export function entryToWire(entry: { readonly term: RaftEntry['term']; readonly body: EntryBody }) {
  const { term, body } = entry;
  return {
    term,
    kind: body.kind,
    voters: body.kind === 'config' ? body.voters.map(voterToWire) : [],
    dataBytes: body.kind === 'command' ? body.data.length : 0,
  } satisfies RaftEntry;
}

export function entryBodyFromWire(entry: RaftEntry, data: Uint8Array): EntryBody {
  switch (entry.kind) {
    case 'noop':
      return { kind: 'noop' };
    case 'config':
      return { kind: 'config', voters: entry.voters.map(voterFromWire) };
    case 'command':
      return { kind: 'command', data };
    case 'unspecified':
      throw malformedError('unknown entry type');
  }
}

export function headToWire(head: SnapshotHead): RaftSnapshotHead {
  const { index, term, voters, bytes, checksum } = head;
  return { index, term, voters: voters.map(voterToWire), bytes, checksum };
}

export function headFromWire(head: RaftSnapshotHead | undefined): SnapshotHead {
  if (head === undefined) throw malformedError('snapshot metadata is missing');
  const { index, term, voters, bytes, checksum } = head;
  return { index, term, voters: voters.map(voterFromWire), bytes, checksum };
}

function malformedError(problem: string): HighwaterError {
  return new HighwaterError('INVALID_REQUEST', `malformed quorum message: ${problem}`);
}
