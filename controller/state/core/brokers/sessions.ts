/**
 * Broker sessions and failure detection (rule failure-detection). A broken connection is a hint of failure, and
 * missing heartbeats are the proof. Only a refused connection ends a session at once. After a mere
 * reset, the broker gets as long as a reconnection takes at its distance, within its session.
 *
 * Brokers send heartbeats to every controller, so a new active controller continues from its own
 * last contact. All times use a session clock that does not advance while this process is stalled.
 *
 * A session never times out before a lease that this controller granted (rule broker-leases). It can end
 * before a lease from the previous controller, or early because its connection broke. Until the
 * lease ends, a deposed leader may acknowledge writes at `none` and `leader`, which no failover
 * guarantees to keep. Waiting for the lease would add a session timeout to every failover of a node
 * that was both the active controller and a leader.
 */
import type { BrokerImage, MetadataImage } from '../../../../proto/metadata/image.ts';
import type { NodeId } from '../../../../proto/model/ids.ts';
import { reconnectMs } from '../../../../proto/model/network/round-trip.ts';
import type { BrokerEpoch } from '../../../../proto/model/offset.ts';

/** `presumed`: the session has not expired, but this controller has had no contact yet. */
export type Presence = 'confirmed' | 'presumed' | 'gone';

export interface SessionsState {
  readonly sessionMs: number;
  /** How long a broker has to make contact again after its connection breaks, besides round trips. */
  readonly reconnectGraceMs: number;
  /** The session clock. */
  clockMs: number;
  readonly contacts: Map<NodeId, Contact>;
}

interface Contact {
  readonly brokerEpoch: BrokerEpoch;
  lastContactMs: number;
  /** False if the session was started by an expiry check instead of a message. */
  hasContact: boolean;
  /** When the session ends because the connection broke, unless there has been contact since. */
  reconnectByMs: number | undefined;
  /** A reconnect was refused, so the process is gone. */
  isRefused: boolean;
  /** When the last storage stamp was issued. */
  stampedMs: number;
  disk: DiskReport | undefined;
}

/** What a heartbeat says about the broker's disk. The fields are documented on `HeartbeatRequest`. */
export interface DiskReport {
  readonly diskFull: boolean;
  readonly flushMs?: number | undefined;
  readonly diskFreeBytes: number;
  readonly diskTotalBytes: number;
  readonly wantsShutdown?: boolean;
}

/** Extends the timeout by this fraction, to allow for clock drift between machines. */
const driftMargin = 0.05;
const stampIntervalMs = 60_000;

export function createSessions(options: {
  readonly sessionMs: number;
  readonly reconnectGraceMs: number;
}): SessionsState {
  return { ...options, clockMs: 0, contacts: new Map() };
}

/** Adds time during which this process was able to receive messages. */
export function advanceSessionClock(sessions: SessionsState, elapsedMs: number): void {
  sessions.clockMs += elapsedMs;
}

/** Records contact with a broker. Messages from an earlier incarnation are ignored. */
export function renewSession(
  sessions: SessionsState,
  nodeId: NodeId,
  brokerEpoch: BrokerEpoch,
): void {
  const contact = sessions.contacts.get(nodeId);
  if (contact?.brokerEpoch === brokerEpoch) {
    contact.lastContactMs = sessions.clockMs;
    contact.hasContact = true;
    contact.reconnectByMs = undefined;
    contact.isRefused = false;
  } else if (contact === undefined || contact.brokerEpoch < brokerEpoch) {
    startSession(sessions, nodeId, brokerEpoch).hasContact = true;
  }
}

/** Stores the report of a heartbeat that has just renewed the broker's session. */
export function recordDisk(sessions: SessionsState, nodeId: NodeId, disk: DiskReport): void {
  const contact = sessions.contacts.get(nodeId);
  if (contact !== undefined) contact.disk = disk;
}

/** Returns the latest report of the registered incarnation, unless its session has expired. */
export function reportedDisk(sessions: SessionsState, broker: BrokerImage): DiskReport | undefined {
  const isLive = brokerPresence(sessions, broker) === 'confirmed';
  return isLive ? sessions.contacts.get(broker.nodeId)?.disk : undefined;
}

/** The connection to a broker broke. If its distance is unknown, the broker keeps its session. */
export function recordDisconnect(
  sessions: SessionsState,
  nodeId: NodeId,
  roundTripMs: number | undefined,
): void {
  const contact = sessions.contacts.get(nodeId);
  if (contact === undefined || roundTripMs === undefined) return;
  contact.reconnectByMs ??= sessions.clockMs + sessions.reconnectGraceMs + reconnectMs(roundTripMs);
}

/**
 * The controller's own attempt to reconnect failed without a refusal. A second reset may have broken
 * the broker's attempt too, so the broker gets the round trips for another.
 */
export function recordFailedProbe(sessions: SessionsState, nodeId: NodeId, roundTripMs = 0): void {
  const { clockMs, contacts } = sessions;
  const contact = contacts.get(nodeId);
  if (contact?.reconnectByMs === undefined || clockMs >= contact.reconnectByMs) return;
  contact.reconnectByMs = Math.max(contact.reconnectByMs, clockMs + reconnectMs(roundTripMs));
}

/** The broker's address refused a connection, or another process answered there. */
export function recordRefusal(sessions: SessionsState, nodeId: NodeId): void {
  const contact = sessions.contacts.get(nodeId);
  if (contact !== undefined) contact.isRefused = true;
}

/**
 * A broken connection alone does not mean `gone`. Otherwise a rejected duplicate broker could
 * register before the real one has reconnected.
 */
export function brokerPresence(sessions: SessionsState, broker: BrokerImage): Presence {
  const contact = sessions.contacts.get(broker.nodeId);
  if (contact?.brokerEpoch !== broker.brokerEpoch) return 'gone';
  if (expiryReason(sessions, contact) !== undefined) return 'gone';
  return contact.hasContact ? 'confirmed' : 'presumed';
}

/** Returns true, and restarts the interval, if a new storage stamp is due. */
export function claimStampRenewal(sessions: SessionsState, nodeId: NodeId): boolean {
  const contact = sessions.contacts.get(nodeId);
  if (contact === undefined || sessions.clockMs - contact.stampedMs < stampIntervalMs) return false;
  contact.stampedMs = sessions.clockMs;
  return true;
}

interface ExpiredSession {
  readonly broker: BrokerImage;
  readonly reason: string;
  readonly silentMs: number;
}

/** Lists the unfenced brokers whose sessions have expired. */
export function expiredSessions(
  sessions: SessionsState,
  image: Pick<MetadataImage, 'brokers'>,
): ExpiredSession[] {
  const expired: ExpiredSession[] = [];
  for (const broker of image.brokers.values()) {
    const { nodeId, brokerEpoch } = broker;
    let contact = sessions.contacts.get(nodeId);
    if (contact === undefined || contact.brokerEpoch < brokerEpoch) {
      // No contact yet, so start the session now. Include fenced brokers, which may be starting up.
      contact = startSession(sessions, nodeId, brokerEpoch);
    }
    if (broker.state === 'fenced') continue;
    const reason = expiryReason(sessions, contact);
    const silentMs = sessions.clockMs - contact.lastContactMs;
    if (reason !== undefined) expired.push({ broker, reason, silentMs });
  }
  return expired;
}

/** Returns the time until the next session would expire without further contact. */
export function msUntilNextExpiry(
  { clockMs, sessionMs, contacts }: SessionsState,
  image: Pick<MetadataImage, 'brokers'>,
): number {
  let soonestMs = Infinity;
  for (const { nodeId, state } of image.brokers.values()) {
    const contact = state === 'fenced' ? undefined : contacts.get(nodeId);
    if (contact === undefined) continue;
    const { lastContactMs, reconnectByMs = Infinity } = contact;
    soonestMs = Math.min(soonestMs, lastContactMs + withDriftMargin(sessionMs), reconnectByMs);
  }
  return soonestMs - clockMs;
}

function withDriftMargin(sessionMs: number): number {
  return sessionMs * (1 + driftMargin);
}

function expiryReason(sessions: SessionsState, contact: Contact): string | undefined {
  const { clockMs, sessionMs } = sessions;
  if (contact.isRefused) return 'the connection was lost and the broker refused a new one';
  if (clockMs >= (contact.reconnectByMs ?? Infinity))
    return 'the connection was lost and the broker did not reconnect';
  const isSilent = clockMs - contact.lastContactMs > withDriftMargin(sessionMs);
  return isSilent ? 'no heartbeat within the session timeout' : undefined;
}

function startSession(sessions: SessionsState, nodeId: NodeId, brokerEpoch: BrokerEpoch): Contact {
  const { clockMs } = sessions;
  const contact: Contact = {
    brokerEpoch,
    lastContactMs: clockMs,
    hasContact: false,
    reconnectByMs: undefined,
    isRefused: false,
    stampedMs: clockMs,
    disk: undefined,
  };
  sessions.contacts.set(nodeId, contact);
  return contact;
}
