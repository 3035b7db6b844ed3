/**
 * The peer link: a connection between two nodes that delivers frames in order until it closes. It
 * runs over TCP or mutual TLS (proto/link), or over a simulated network in tests. The handshake
 * rejects nodes of other clusters.
 *
 * A link multiplexes logical streams. Each has its own byte credit, so a slow receiver does not
 * stall the others. Bulk frames queued in one event-loop tick are sent in one write.
 */
import type { ClusterId, IncarnationId, NodeId, StorageId } from '../model/ids.ts';

/** The identity that a peer presents in the handshake. Constant for the life of the link. */
export interface PeerIdentity {
  readonly clusterId: ClusterId;
  readonly nodeId: NodeId;
  readonly storageId: StorageId;
  readonly incarnationId: IncarnationId;
  /** The inclusive range of feature levels that the peer supports. */
  readonly minFeatureLevel: number;
  readonly maxFeatureLevel: number;
  /** The metadata revision that a controller had stored when it connected. */
  readonly metadataRevision?: number | undefined;
}

export interface PeerAddress {
  readonly nodeId: NodeId;
  readonly host: string;
  readonly port: number;
}

/** What a logical stream carries. The receiving node has one acceptor for each kind. */
export const linkStreamKinds = [
  'raft',
  'control',
  'metadata',
  'replication',
  'telemetry',
  'forward',
  'node',
] as const;
export type LinkStreamKind = (typeof linkStreamKinds)[number];

/** A node's end of all its links, shared by its broker and controller roles. */
export interface LinkEndpoint {
  /** Starts to listen; resolves to the bound port. */
  listen(host: string, port: number): Promise<number>;
  /** Registers the acceptor for incoming streams of one kind. */
  accept(kind: LinkStreamKind, acceptor: LinkAcceptor): void;
  /**
   * Opens a stream to a peer, connecting first if needed. Returns immediately and queues frames
   * until the link is up. If the peer is unreachable, `onClose` is called.
   */
  open(to: PeerAddress, kind: LinkStreamKind, handlers: LinkStreamHandlers): LinkStream;
  /** Subscribes to link state changes. A closed link suggests a dead peer but does not prove it. */
  watch(watcher: LinkWatcher): void;
  /** When a link to each peer last closed. Those of a crashed process close one after another. */
  readonly closedAtMs: ReadonlyMap<NodeId, number>;
  readonly roundTrips: RoundTrips;
  /** Closes every link, without hanging on unresponsive peers. */
  close(): Promise<void>;
}

/** The network's round trip to each peer, without pauses and queueing at either end. */
export interface RoundTrips {
  /**
   * For timeouts, so it is at most a second. Known from the first handshake on, and kept while the
   * peer is disconnected.
   */
  to(node: NodeId): number | undefined;
  /** The peers that have a link to this node, by ID. */
  connected(): PeerRoundTrip[];
  /** Reports a peer's round trip a few times a second, once no single stall could explain it. */
  watch(listener: (peer: NodeId, roundTripMs: number) => void): void;
}

export interface PeerRoundTrip {
  readonly peer: NodeId;
  readonly roundTripMs: number;
}

export type LinkAcceptor = (stream: LinkStream, peer: PeerIdentity) => LinkStreamHandlers;

export interface LinkWatcher {
  onUp(peer: PeerIdentity): void;
  /** An established link has closed. */
  onDown(peer: PeerIdentity, reason: LinkCloseReason): void;
  /** A dialled node belongs to another cluster. Not called for incoming connections. */
  onOtherCluster?(peer: PeerIdentity): void;
}

/**
 * - `refused`: nothing is listening at the address.
 * - `unreachable`: the connection attempt got no response.
 * - `closed`: the peer closed an established link, or died.
 * - `silent`: one side received nothing within the idle timeout.
 * - `mismatch`: the peer has the wrong cluster ID, node ID or version.
 * - `protocol`: the peer violated the framing protocol.
 * - `local`: this side closed it.
 */
export type LinkCloseReason =
  'refused' | 'unreachable' | 'closed' | 'silent' | 'mismatch' | 'protocol' | 'local';

export interface LinkStreamHandlers {
  /** The link is up and the peer is identified. Only called on outgoing streams. */
  onOpen?(peer: PeerIdentity): void;
  /**
   * Receives a frame. `header` is a small encoded message. `payload` is raw bytes that the handler
   * may keep without copying. Call `consumed` with the payload's length when done.
   */
  onFrame(header: Buffer, payload: Buffer): void;
  /** Credit is available again after `send` returned false. */
  onDrain?(): void;
  /** Called exactly once, after the last frame. Unacknowledged frames may have been lost. */
  onClose(reason: LinkCloseReason): void;
}

export interface LinkStream {
  /**
   * Queues a frame. Returns false when credit is exhausted: the frame is still accepted, but the
   * caller should wait for `onDrain`.
   *
   * The payload is not copied and must not change until `sent` is called. If the link closes first,
   * `sent` is never called.
   */
  send(header: Uint8Array, payload?: readonly Uint8Array[], sent?: () => void): boolean;
  /** Returns credit to the sender for payload bytes that have been processed. */
  consumed(bytes: number): void;
  close(): void;
}
