/** The transport-independent fixture for peer link tests. */

import type { LinkTimings } from '../../../proto/link/timings.ts';
import { featureLevels } from '../../../proto/model/cluster/feature-levels.ts';
import { clusterId, incarnationId, nodeId, storageId } from '../../../proto/model/ids.ts';
import type {
  LinkAcceptor,
  LinkCloseReason,
  LinkEndpoint,
  LinkStream,
  LinkStreamHandlers,
  LinkStreamKind,
  PeerAddress,
  PeerIdentity,
} from '../../../proto/runtime/link.ts';
import type { LogFields, Logger } from '../../../proto/runtime/logger.ts';

export interface WorldNode {
  readonly endpoint: LinkEndpoint;
  readonly address: PeerAddress;
  readonly identity: PeerIdentity;
  readonly lines: readonly LogLine[];
}

interface NodeOptions {
  readonly identity?: Partial<PeerIdentity>;
  readonly timings?: Partial<LinkTimings>;
  readonly configuredPeers?: readonly PeerAddress[];
}

export interface LinkWorld {
  /** Starts a listening node. */
  node(number: number, options?: NodeOptions): Promise<WorldNode>;
  unusedAddress(number: number): PeerAddress;
  /** Runs until the predicate holds, or throws after a timeout. */
  until(predicate: () => boolean): Promise<void>;
  /** Lets in-flight work complete. */
  settle(): Promise<void>;
  close(): Promise<void>;
}

export interface LogLine {
  readonly event: string;
  readonly fields: LogFields;
}

/** A logger that appends to `lines`. */
export function recordingLogger(lines: LogLine[]): Logger {
  const note = (event: string, _message: string, fields: LogFields = {}): void => {
    lines.push({ event, fields });
  };
  const logger: Logger = { debug: note, info: note, warn: note, error: note, with: () => logger };
  return logger;
}

const testCluster = clusterId('c0000000-0000-4000-8000-000000000001');

export function testIdentity(number: number, overrides: Partial<PeerIdentity> = {}): PeerIdentity {
  const tail = String(number).padStart(12, '0');
  return {
    clusterId: testCluster,
    nodeId: nodeId(number),
    storageId: storageId(`50000000-0000-4000-8000-${tail}`),
    incarnationId: incarnationId(`10000000-0000-4000-8000-${tail}`),
    ...featureLevels,
    ...overrides,
  };
}

export interface RecordedEvents {
  readonly frames: { readonly header: string; readonly payload: Buffer }[];
  readonly closed: LinkCloseReason[];
  readonly opened: PeerIdentity[];
  drains: number;
  payloadBytes: number;
}

/** Creates handlers that record their calls. With `consume`, credit is returned immediately. */
export function recorder(
  consume?: () => LinkStream | undefined,
): RecordedEvents & LinkStreamHandlers {
  const seen: RecordedEvents = { frames: [], closed: [], opened: [], drains: 0, payloadBytes: 0 };
  return Object.assign(seen, {
    onOpen: (peer: PeerIdentity) => {
      seen.opened.push(peer);
    },
    onFrame: (header: Buffer, payload: Buffer) => {
      seen.frames.push({ header: header.toString(), payload });
      seen.payloadBytes += payload.length;
      consume?.()?.consumed(payload.length);
    },
    onDrain: () => {
      seen.drains += 1;
    },
    onClose: (reason: LinkCloseReason) => {
      seen.closed.push(reason);
    },
  });
}

export interface Accepted {
  readonly stream: LinkStream;
  readonly peer: PeerIdentity;
  readonly seen: RecordedEvents;
}

/** Accepts and records all streams of a kind. */
export function acceptAll(
  node: WorldNode,
  kind: LinkStreamKind,
  options: { readonly consume: boolean } = { consume: true },
): Accepted[] {
  const accepted: Accepted[] = [];
  const acceptor: LinkAcceptor = (stream, peer) => {
    const seen = recorder(() => (options.consume ? stream : undefined));
    accepted.push({ stream, peer, seen });
    return seen;
  };
  node.endpoint.accept(kind, acceptor);
  return accepted;
}
