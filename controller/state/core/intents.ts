/**
 * What an operator wants of a broker: serve, be drained, be removed. A removal moves the replicas away,
 * some at a time, and ends with the broker forgotten; data is never dropped before its copies stand.
 */

import { mayKeepLead, needsLeaving, stayingReplicas } from '../../../proto/metadata/eligibility.ts';
import {
  type HostedPartition,
  type MetadataImage,
  partitionsOn,
} from '../../../proto/metadata/image.ts';
import {
  type MetadataRecord,
  type PartitionState,
  record,
} from '../../../proto/metadata/records.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import {
  type Decided,
  decided,
  type EventDraft,
  type Outcome,
  type Refused,
  refused,
} from './decision.ts';
import { takeBackHandOver } from './moves.ts';
import { without } from './partition-step.ts';
import { lastingBrokers, placeableBrokers, replacementFor } from './placement.ts';
import { beginReassignment, reassignmentSteps, takeBackReassignment } from './reassignment.ts';
import { noneShunned, type Shunned } from './successor.ts';

type Intent = 'serve' | 'drain' | 'remove';

/** What is left to be moved. */
export interface IntentAnswer {
  readonly leadersLeft: number;
  readonly replicasLeft: number;
}

/** Decides a change of intent. */
export function decideIntent(
  image: MetadataImage,
  nodeId: NodeId,
  intent: Intent,
  shunned: Shunned = noneShunned,
): Outcome<IntentAnswer> {
  const broker = image.brokers.get(nodeId);
  if (broker === undefined) {
    return refused('UNKNOWN_BROKER', `broker ${nodeId} is not registered`, { nodeId });
  }
  const answer = leftOn(image, nodeId);
  // Whoever is removed leads nothing either: a drain on the way to its end must not keep it.
  const isDrained = intent === 'drain' && broker.intent === 'remove';
  if (broker.intent === intent || isDrained) return decided(answer);
  const fault = intent === 'remove' ? removalFault(image, nodeId) : undefined;
  if (fault !== undefined) return fault;
  const evidence = { before: broker.intent, intent, ...answer };
  const event = {
    kind: 'broker-intent-changed',
    subject: `broker ${nodeId}`,
    reason: 'asked for',
    evidence,
  } as const;
  const records = [record('brokerIntentChanged', { nodeId, intent })];
  const events: EventDraft[] = [event];
  const after = { ...image, brokers: image.brokers.set(nodeId, { ...broker, intent }) };
  const unwanted = { successor: nodeId, reason: 'the successor is to lead nothing' };
  for (const hosted of partitionsOn(image, nodeId)) {
    // A move may have waited for this one to lead, and no proposal need come that takes it further.
    // A hand-over to a broker that goes would make it lead after it was told to lead nothing.
    const steps =
      intent === 'serve'
        ? reassignmentSteps(after, hosted, { shunned })
        : takeBackHandOver(after, hosted, unwanted, shunned);
    records.push(...steps.records);
    events.push(...steps.events);
  }
  return decided(answer, records, events);
}

function leftOn(image: MetadataImage, nodeId: NodeId): IntentAnswer {
  const hosted = [...partitionsOn(image, nodeId)];
  const isFenced = image.brokers.get(nodeId)?.state === 'fenced';
  const led = hosted.filter(({ partition }) => mayKeepLead(partition, nodeId, isFenced));
  return { leadersLeft: led.length, replicasLeft: hosted.length };
}

/** The next moves of replicas off brokers that are to be removed; at most `roomMax` at once. */
export function decideRemovals(
  image: MetadataImage,
  roomMax: number,
  shunned: Shunned,
): Decided<undefined> {
  const records: MetadataRecord[] = [];
  const events: EventDraft[] = [];
  const { full } = shunned;
  const extra = new Map<NodeId, number>();
  // Two brokers that go may hold the same partition: one step of it at a time.
  const started = new Set<PartitionState>();
  for (const { nodeId, intent } of image.brokers.values()) {
    if (intent !== 'remove') continue;
    if (!image.hosting.has(nodeId)) {
      records.push(record('brokerRemoved', { nodeId }));
      const reason = 'it holds nothing any more';
      events.push({ kind: 'broker-removed', subject: `broker ${nodeId}`, reason, evidence: {} });
      continue;
    }
    // Without a leader, or to a full disk, nothing is copied, perhaps never again: such moves keep only each other waiting.
    const room = { copying: roomMax, leaderless: roomMax, full: roomMax };
    for (const hosted of partitionsOn(image, nodeId)) {
      const { partition } = hosted;
      if (room[kindOf(partition, [], full)] <= 0) continue;
      const isGoing = partition.adding.length > 0 || partition.removing.includes(nodeId);
      // A move to this broker may never end, if it is dead. Without it the next one finds another place.
      const isTarget = partition.adding.includes(nodeId);
      if ((isGoing && !isTarget) || started.has(partition)) {
        if (!waitsForFenced(image, hosted)) room[kindOf(partition, partition.adding, full)]--;
        continue;
      }
      const target = isTarget ? [] : targetWithout(image, hosted, nodeId, { extra, full });
      const added = without(target ?? [], stayingReplicas(partition));
      const kind = kindOf(partition, added, full);
      if (target === undefined || room[kind] <= 0) continue;
      const [changes, told] = isTarget
        ? takeBackReassignment(image, hosted, 'its new replica is to go', { shunned })
        : beginReassignment(image, hosted, target, { shunned });
      for (const node of added) extra.set(node, (extra.get(node) ?? 0) + 1);
      started.add(partition);
      records.push(...changes);
      events.push(...told);
      room[kind]--;
    }
  }
  return decided(undefined, records, events);
}

function kindOf({ leader }: PartitionState, added: readonly NodeId[], full: Shunned['full']) {
  if (leader === undefined) return 'leaderless';
  return added.some((node) => full.has(node)) ? 'full' : 'copying';
}

/** Such a move copies nothing, perhaps never again, and must not keep the others waiting. */
function waitsForFenced(
  { brokers }: MetadataImage,
  { topic, partition }: HostedPartition,
): boolean {
  const { leader, adding } = partition;
  if (leader === undefined) return false;
  const isFenced = (node: NodeId): boolean => brokers.get(node)?.state === 'fenced';
  if (adding.length > 0) return adding.some(isFenced);
  return needsLeaving(topic, partition) && stayingReplicas(partition).some(isFenced);
}

/**
 * The replicas with this one moved; undefined while no broker can take it. Where there
 * are not as many brokers any more, a topic of the system's own does with fewer replicas; one that is drained
 * stays, and is waited for.
 */
function targetWithout(
  image: MetadataImage,
  { topic, partition }: HostedPartition,
  nodeId: NodeId,
  load: Parameters<typeof replacementFor>[3],
): readonly NodeId[] | undefined {
  const staying = stayingReplicas(partition);
  const replacement = replacementFor(image, partition, nodeId, load);
  if (replacement !== undefined)
    return staying.map((node) => (node === nodeId ? replacement : node));
  const isPossible = staying.length > 1 && lastingBrokers(image).length < staying.length;
  return topic.isInternal && isPossible ? without(staying, [nodeId]) : undefined;
}

/**
 * With the broker gone, each of its partitions must still find as many brokers as it has replicas. And one broker
 * has to stay, if only a drained one: clients and operators reach the cluster through brokers alone.
 */
function removalFault(image: MetadataImage, nodeId: NodeId): Refused | undefined {
  const left = placeableBrokers(image).filter((broker) => broker.nodeId !== nodeId).length;
  const others = [...image.brokers.values()].filter((broker) => broker.nodeId !== nodeId);
  const drained = others.filter(({ intent }) => intent === 'drain').map((broker) => broker.nodeId);
  const back = drained.length === 0 ? '' : `undo the drain of ${drained.join(', ')}, `;
  for (const { topic, partition } of partitionsOn(image, nodeId)) {
    const count = topic.isInternal ? 1 : partition.replicas.length - partition.removing.length;
    if (count <= left) continue;
    return refused(
      'INVALID_REPLICATION_FACTOR',
      `topic ${topic.name} has ${count} replicas and ${left} brokers would be left; ${back}add a broker or reassign first`,
      { topic: topic.name, replicas: count, left },
    );
  }
  if (others.some(({ intent }) => intent !== 'remove')) return undefined;
  const text = `broker ${nodeId} is the last one, and nobody would serve clients; add another first`;
  return refused('INVALID_REQUEST', text, { nodeId });
}
