/**
 * Which brokers have been heard of (rule 6.8): a broken connection is a hint, silence the proof.
 *
 * Every controller keeps this, since brokers report to all of them: a new active one counts from its
 * own last contact and need not wait a whole session.
 *
 * Time here is the time in which this process was able to listen: its own stalls are nobody's silence.
 * A session that silence ends does so no earlier than a lease that this controller has granted, which runs from
 * the sending (rule 6.7). It may be ahead of one from the controller before, where the broker reached only that, and
 * so may a session that ends with its connection: until the lease ends a leader that its clients still reach
 * acknowledges at `none` and `leader`, which no failover promises to keep. To wait that out would add a session to
 * the election wherever a node is lost that was both the active controller and a leader.
 */
import type { BrokerImage, MetadataImage } from '../../../proto/metadata/image.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import type { BrokerEpoch } from '../../../proto/model/offset.ts';

/** Of a registered incarnation. `presumed`: its session runs, and this controller has had no word of it yet. */
export type Presence = 'heard' | 'presumed' | 'gone';

/** Lives in memory. */
export interface SessionsState {
  readonly sessionMs: number;
  /** How long a broker whose connection broke may stay silent, and be dialled again. */
  readonly hintMs: number;
  /** Time in which this process was able to listen; only grows. */
  listenedMs: number;
  readonly contacts: Map<NodeId, Contact>;
}

interface Contact {
  readonly brokerEpoch: BrokerEpoch;
  /** Listening time of the last word. */
  heardMs: number;
  /** False while the session counts from the first look. */
  isHeard: boolean;
  /** Listening time at which the connection broke; undefined: it stands, or a word came since. */
  brokenMs: number | undefined;
  /** A new connection was refused: nobody listens there any more. */
  isRefused: boolean;
  /** Listening time at which the last storage stamp was given out. */
  stampedMs: number;
}

/** Clocks of two machines may differ in rate: the controller waits this much longer. */
const marginShare = 0.05;
const stampMs = 60_000;

export function createSessions(options: {
  readonly sessionMs: number;
  readonly hintMs: number;
}): SessionsState {
  return { ...options, listenedMs: 0, contacts: new Map() };
}

/** Time passed in which words that had arrived were taken in. */
export function listen(sessions: SessionsState, ableToListenMs: number): void {
  sessions.listenedMs += ableToListenMs;
}

/** A broker was heard of. A word of an earlier incarnation says nothing about a later one. */
export function heard(sessions: SessionsState, nodeId: NodeId, brokerEpoch: BrokerEpoch): void {
  const contact = sessions.contacts.get(nodeId);
  if (contact?.brokerEpoch === brokerEpoch) {
    contact.heardMs = sessions.listenedMs;
    contact.isHeard = true;
    contact.brokenMs = undefined;
    contact.isRefused = false;
  } else if (contact === undefined || contact.brokerEpoch < brokerEpoch) {
    begin(sessions, nodeId, brokerEpoch).isHeard = true;
  }
}

/** The connection to a broker broke, or a new one was refused. */
export function linkBroke(sessions: SessionsState, nodeId: NodeId, isRefused: boolean): void {
  const contact = sessions.contacts.get(nodeId);
  if (contact === undefined) return;
  contact.brokenMs ??= sessions.listenedMs;
  contact.isRefused ||= isRefused;
}

/** Gone once its session has ended. A broken connection is not enough: who was refused asks again before it is mended. */
export function presenceOf(sessions: SessionsState, broker: BrokerImage): Presence {
  const contact = sessions.contacts.get(broker.nodeId);
  if (contact?.brokerEpoch !== broker.brokerEpoch) return 'gone';
  if (endOf(sessions, contact) !== undefined) return 'gone';
  return contact.isHeard ? 'heard' : 'presumed';
}

/** True if it is time for the next storage stamp; counted from here on. */
export function takeStampTurn(sessions: SessionsState, nodeId: NodeId): boolean {
  const contact = sessions.contacts.get(nodeId);
  if (contact === undefined || sessions.listenedMs - contact.stampedMs < stampMs) return false;
  contact.stampedMs = sessions.listenedMs;
  return true;
}

/** A broker whose session has ended, and how that is known. */
export interface ExpiredSession {
  readonly broker: BrokerImage;
  readonly reason: string;
  readonly silentMs: number;
}

/** The registered brokers that are not fenced and whose session has ended. */
export function expiredSessions(
  sessions: SessionsState,
  image: Pick<MetadataImage, 'brokers'>,
): ExpiredSession[] {
  const expired: ExpiredSession[] = [];
  for (const broker of image.brokers.values()) {
    const { nodeId, brokerEpoch } = broker;
    let contact = sessions.contacts.get(nodeId);
    if (contact === undefined || contact.brokerEpoch < brokerEpoch) {
      // Not heard of by this controller: its session begins with the first look. One that is fenced may be starting.
      contact = begin(sessions, nodeId, brokerEpoch);
    }
    if (broker.state === 'fenced') continue;
    const reason = endOf(sessions, contact);
    const silentMs = sessions.listenedMs - contact.heardMs;
    if (reason !== undefined) expired.push({ broker, reason, silentMs });
  }
  return expired;
}

/** Listening time after which a session has ended if nothing is heard: the soonest of them. */
export function soonestEndMs(
  { listenedMs, sessionMs, hintMs, contacts }: SessionsState,
  image: Pick<MetadataImage, 'brokers'>,
): number {
  let soonestMs = Infinity;
  for (const { nodeId, state } of image.brokers.values()) {
    const contact = state === 'fenced' ? undefined : contacts.get(nodeId);
    if (contact === undefined) continue;
    const { heardMs, brokenMs = Infinity } = contact;
    soonestMs = Math.min(soonestMs, heardMs + patienceOf(sessionMs), brokenMs + hintMs);
  }
  return soonestMs - listenedMs;
}

function patienceOf(sessionMs: number): number {
  return sessionMs * (1 + marginShare);
}

function endOf(sessions: SessionsState, contact: Contact): string | undefined {
  const { listenedMs, sessionMs, hintMs } = sessions;
  if (contact.brokenMs !== undefined) {
    if (contact.isRefused) return 'its connection broke and a new one was refused';
    if (listenedMs - contact.brokenMs >= hintMs)
      return 'its connection broke and it was not heard since';
  }
  const isSilent = listenedMs - contact.heardMs > patienceOf(sessionMs);
  return isSilent ? 'its session ended' : undefined;
}

function begin(sessions: SessionsState, nodeId: NodeId, brokerEpoch: BrokerEpoch): Contact {
  const { listenedMs } = sessions;
  const contact: Contact = {
    brokerEpoch,
    heardMs: listenedMs,
    isHeard: false,
    brokenMs: undefined,
    isRefused: false,
    stampedMs: listenedMs,
  };
  sessions.contacts.set(nodeId, contact);
  return contact;
}
