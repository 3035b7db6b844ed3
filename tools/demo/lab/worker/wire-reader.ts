/**
 * Decodes the bytes on the lab's connections into the messages that it draws, so that nothing is drawn
 * that was not sent. Bookkeeping, such as credit and handshakes, gives no message.
 */

import type { PartitionProposal } from '../../../../proto/generated/highwater/peer/v1/control.ts';
import { RaftMessage } from '../../../../proto/generated/highwater/peer/v1/raft.ts';
import {
  FollowerFrame,
  LeaderFrame,
} from '../../../../proto/generated/highwater/peer/v1/replication.ts';
import { fetchService } from '../../../../proto/generated/highwater/v1/fetch.ts';
import {
  type PartitionOutcome,
  produceService,
} from '../../../../proto/generated/highwater/v1/produce.ts';
import { FrameDecoder, frameType, readOpen } from '../../../../proto/link/frame.ts';
import { readHello } from '../../../../proto/link/hello.ts';
import { controlMethods } from '../../../../proto/link/methods.ts';
import { decodeEnvelope, envelopeKind } from '../../../../proto/link/request-envelope.ts';
import { eachRecord } from '../../../../proto/metadata/records.ts';
import type { LinkStreamKind } from '../../../../proto/runtime/link.ts';
import type { Message, Party } from '../../../console/lesson-messages.ts';
import { formatCount, formatNodes } from '../../recorder/wording.ts';
import { formatNames, labelOf, recordsIn } from './records.ts';

/** `text` continues a sentence whose subject is the sender. */
export type Content = Pick<Message, 'type' | 'label' | 'text' | 'acks' | 'records'>;

export function nameOfParty(party: Party): string {
  return typeof party === 'number' ? `node ${party}` : `the ${party}`;
}

interface Frame {
  readonly to: string;
  readonly isFromDialler: boolean;
  readonly header: Buffer;
  readonly payload: Buffer;
}

/** Reads both directions of one connection between two nodes. */
export class PeerReader {
  readonly #dialler: number;
  readonly #target: number;
  readonly #kinds = new Map<number, LinkStreamKind | undefined>();
  readonly #decoders = new Map<number, FrameDecoder>();
  /** The last report of each kind. One that is only repeated counts as a heartbeat. */
  readonly #reports = new Map<string, string>();
  #found: Content[] = [];

  constructor(dialler: number, target: number) {
    this.#dialler = dialler;
    this.#target = target;
  }

  read(from: number, bytes: Buffer): Content[] {
    this.#found = [];
    const decoder = this.#decoders.get(from);
    if (decoder !== undefined) decoder.push(bytes);
    else this.#begin(from, bytes);
    return this.#found;
  }

  #begin(from: number, bytes: Buffer): void {
    const isFromDialler = from === this.#dialler;
    const to = nameOfParty(isFromDialler ? this.#target : this.#dialler);
    const decoder = new FrameDecoder({
      onFrame: (type, stream, header, payload) => {
        if (type === frameType.open) this.#kinds.set(stream, readOpen(header));
        const kind = type === frameType.data ? this.#kinds.get(stream) : undefined;
        const content = kind && this.#readFrame(kind, { to, isFromDialler, header, payload });
        if (content === undefined) return;
        // A broker that starts gets the whole history of the metadata at once. Only its end matters.
        if (kind === 'metadata') this.#found.pop();
        this.#found.push(content);
      },
    });
    this.#decoders.set(from, decoder);
    const hello = readHello(bytes);
    if (hello.kind === 'hello') decoder.push(bytes.subarray(hello.used));
  }

  #readFrame(kind: LinkStreamKind, frame: Frame): Content | undefined {
    switch (kind) {
      case 'replication':
        return frame.isFromDialler ? this.#unlessRepeated(readFollower(frame)) : readLeader(frame);
      case 'control':
        return this.#unlessRepeated(readCall(frame));
      case 'metadata':
        return readDecision(frame.payload, (decision) => `tells ${frame.to} ${decision}.`);
      case 'raft':
        return readRaft(frame);
      case 'forward':
      case 'node':
      case 'telemetry':
        return undefined;
    }
  }

  #unlessRepeated(content: Content | undefined): Content | undefined {
    if (content?.type !== 'ack' && content?.type !== 'election') return content;
    const isRepeated = this.#reports.get(content.type) === content.text;
    this.#reports.set(content.type, content.text);
    return isRepeated ? { ...content, type: 'heartbeat' } : content;
  }
}

function readFollower({ to, header }: Frame): Content | undefined {
  const { open, reports } = FollowerFrame.decode(header);
  const [request, storedEnd] = [open.at(-1), reports.at(-1)?.storedEnd];
  if (request !== undefined) {
    const text = `asks ${to}, the leader of epoch ${request.leaderEpoch}, for the records from offset ${formatCount(request.logEnd)} on.`;
    return { type: 'control', label: 'follow', text };
  }
  if (storedEnd === undefined || storedEnd === 0) return undefined;
  const text = `tells ${to} that it has stored every record up to offset ${formatCount(storedEnd - 1)}.`;
  return { type: 'ack', label: '✓', text };
}

function readLeader({ to, header, payload }: Frame): Content | undefined {
  const { opened, batches, watermarks } = LeaderFrame.decode(header);
  const [first, result, update] = [batches[0], opened.at(-1)?.result, watermarks.at(-1)];
  if (first !== undefined)
    return carrying(
      [payload],
      (records) => `copies ${records} to ${to}, at offset ${formatCount(first.baseOffset)}.`,
    );
  if (result?.kind === 'diverging') {
    const text = `tells ${to} that their logs differ from offset ${formatCount(result.value.endOffset)} on.`;
    return { type: 'refusal', label: 'truncate', text };
  }
  if (update === undefined) return undefined;
  const watermark = formatCount(update.highWatermark);
  const text = `tells ${to} that the high watermark is now ${watermark}: the whole ISR has the records below it.`;
  return { type: 'watermark', label: watermark, text };
}

function readCall({ to, header }: Frame): Content | undefined {
  const { kind, method, message } = decodeEnvelope(header);
  const { heartbeat, register, alterPartitions, electionReports } = controlMethods;
  if (kind !== envelopeKind.call) return undefined;
  switch (method) {
    case heartbeat.number:
      return { type: 'heartbeat', label: '', text: `tells ${to} that it is alive.` };
    case register.number:
      return { type: 'control', label: 'join', text: `has started, and registers with ${to}.` };
    case alterPartitions.number: {
      const [proposal] = alterPartitions.request.decode(message).partitions;
      const isr = proposal?.isr.map(({ nodeId }) => nodeId) ?? [];
      if (isr.length === 0) return describeOtherProposal(to, proposal);
      const text = `asks ${to} to record that the ISR is ${formatNodes(isr)}. A leader may not decide that alone.`;
      return { type: 'control', label: `ISR ${isr.toSorted((a, b) => a - b).join(',')}?`, text };
    }
    case electionReports.number: {
      const [report] = electionReports.request.decode(message).reports;
      const end = formatCount(report?.storedEnd ?? 0);
      const text = `reports to ${to}, for the election of epoch ${report?.leaderEpoch}, that its log ends at offset ${end}.`;
      return { type: 'election', label: `has ${end}`, text };
    }
    default:
      return undefined;
  }
}

function describeOtherProposal(to: string, proposal: PartitionProposal | undefined): Content {
  if (proposal?.semiSync !== 'unspecified') {
    const text = `asks ${to} to record which replicas may hold records at acks=semi-sync, which an election must know.`;
    return { type: 'control', label: 'semi-sync', text };
  }
  return { type: 'control', label: 'hand over', text: `asks ${to} to choose another leader.` };
}

function readRaft({ to, header, payload }: Frame): Content | undefined {
  const { body, term } = RaftMessage.decode(header);
  if (body?.kind === 'preVoteRequest')
    return { type: 'election', label: 'vote?', text: `asks whether ${to} would vote for it.` };
  if (body?.kind === 'voteRequest')
    return { type: 'election', label: 'vote?', text: `asks ${to} for its vote in term ${term}.` };
  if (body?.kind === 'preVoteResponse' || body?.kind === 'voteResponse')
    return body.value.isGranted
      ? { type: 'election', label: 'yes', text: `supports ${to} as the active controller.` }
      : { type: 'election', label: 'no', text: `does not support ${to} as the controller.` };
  if (body?.kind !== 'appendRequest') return undefined;
  const decision = readDecision(
    payload,
    (text) =>
      `asks ${to} to store its decision ${text}. It counts once a majority of the controllers has it.`,
  );
  return (
    decision ?? { type: 'heartbeat', label: '', text: `tells ${to} that it is still in charge.` }
  );
}

/** Finds the last change to the partition among some metadata records. */
function readDecision(records: Buffer, word: (decision: string) => string): Content | undefined {
  let content: Content | undefined;
  for (const { body } of eachRecord(records)) {
    const state = body !== undefined && 'state' in body.value ? body.value.state : undefined;
    if (typeof state !== 'object' || !('isr' in state)) continue;
    const { leader, leaderEpoch, isr } = state;
    if (leader === undefined) {
      const text = word(`that epoch ${leaderEpoch} has no leader yet`);
      content = { type: 'election', label: `epoch ${leaderEpoch}`, text };
    } else if (body?.kind === 'partitionElected') {
      const text = word(`that node ${leader} leads epoch ${leaderEpoch}`);
      content = { type: 'election', label: `★ ${leader}`, text };
    } else {
      const text = word(`that the ISR is ${formatNodes(isr)}`);
      content = { type: 'control', label: `ISR ${isr.toSorted((a, b) => a - b).join(',')}`, text };
    }
  }
  return content;
}

/** Reads one message between a client and a broker. */
export function readClientMessage(
  { path, isRequest }: { readonly path: string; readonly isRequest: boolean },
  receiver: Party,
  bytes: Buffer,
): Content | undefined {
  const { produceStream } = produceService;
  const to = nameOfParty(receiver);
  if (path === produceStream.path && !isRequest)
    return readOutcome(to, produceStream.response.decode(bytes).partitions[0]?.outcome);
  if (path === produceStream.path) {
    const { batches, acks } = produceStream.request.decode(bytes);
    const content = carrying(batches, (records) => `sends ${records} to ${to}, at acks=${acks}.`);
    return content && { ...content, acks };
  }
  if (path !== fetchService.fetchStream.path || isRequest) return undefined;
  return carrying(
    fetchService.fetchStream.response.decode(bytes).batches,
    (records) => `gives ${to} ${records}. Consumers get only what is below the high watermark.`,
  );
}

function carrying(
  batches: readonly Uint8Array[],
  word: (records: string) => string,
): Content | undefined {
  const records = recordsIn(batches);
  const names = records.map(({ name }) => name);
  if (names.length === 0) return undefined;
  return { type: 'records', label: labelOf(names), text: word(formatNames(names)), records };
}

function readOutcome(to: string, outcome: PartitionOutcome['outcome']): Content | undefined {
  if (outcome === undefined) return undefined;
  if (outcome.kind === 'failure') {
    const { code, message } = outcome.value;
    return { type: 'refusal', label: '✕', text: `refuses the write with ${code}: ${message}` };
  }
  const { lastOffset, storedBy } = outcome.value;
  const text = `tells ${to} that its record at offset ${formatCount(lastOffset)} is stored on ${formatNodes(storedBy)}.`;
  return { type: 'ack', label: '✓', text };
}
