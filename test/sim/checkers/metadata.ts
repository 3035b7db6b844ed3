/**
 * Checks committed partition metadata: all nodes agree at each revision
 * (rule metadata-is-committed-prefix), epochs and revisions never decrease (rule one-leader-per-epoch),
 * leader, ISR, ELR and suspects are consistent (rule replica-sets-agree), and the metadata neither forks
 * nor is taken for forked (rule forks-delete-nothing).
 */
import type { RaftState } from '../../../controller/raft/core/state.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { PartitionState } from '../../../proto/metadata/records.ts';
import type { NodeId, TopicId } from '../../../proto/model/ids.ts';
import { type Checker, Violation, type World } from '../world.ts';

/** The part of a node that holds metadata. */
export interface WatchedNode {
  readonly id: NodeId;
  /** Number of process starts. */
  readonly starts: number;
  readonly running:
    | {
        readonly broker: ImageHolder | undefined;
        readonly controller: WatchedController | undefined;
      }
    | undefined;
}

interface ImageHolder {
  readonly image: MetadataImage;
}

interface WatchedController extends ImageHolder {
  readonly quorum: { readonly state: Pick<RaftState, 'role' | 'hard'> };
}

interface LastImage {
  image: MetadataImage | undefined;
  start: number;
}

export class MetadataChecker implements Checker {
  readonly name = 'metadata';
  readonly #world: World;
  readonly #cluster: { readonly nodes: readonly WatchedNode[] };
  readonly #last: Record<'controller' | 'broker', Map<WatchedNode, LastImage>> = {
    controller: new Map(),
    broker: new Map(),
  };
  /** Serialized partitions at each revision, from the first node that applied it. */
  readonly #atRevision = new Map<number, string>();
  readonly #digests = new Map<number, number>();
  readonly #highest = new Map<string, PartitionState>();
  readonly #terms = new Map<number, number>();

  /** Replicas (`topicId/partition@node`) unassigned since the last `takeMoved` call for them. */
  readonly #moved = new Set<string>();
  /** The last revision at which each replica was seen unassigned. */
  readonly #unassignedAt = new Map<string, number>();
  /** The last partition epoch in which each replica was seen unassigned. */
  readonly #unassignedInEpoch = new Map<string, number>();
  /** The revision at which a topic was first seen. */
  readonly #topics = new Map<TopicId, number>();
  readonly #deleted = new Set<string>();

  constructor(world: World, cluster: { readonly nodes: readonly WatchedNode[] }) {
    this.#world = world;
    this.#cluster = cluster;
  }

  /**
   * Returns the newest committed state of a partition, or undefined once its topic is deleted. A
   * change committed together with the deletion appears in no image, yet the leader acts on it.
   */
  partition(partitionKey: string): PartitionState | undefined {
    return this.#isDeleted(partitionKey) ? undefined : this.#highest.get(partitionKey);
  }

  /** Whether the replica was unassigned, and so lost its log, since the previous call. */
  takeMoved(partitionKey: string, node: number): boolean {
    return this.#moved.delete(`${partitionKey}@${node}`);
  }

  /** Whether the topic was deleted, or the replica was unassigned at revision `since` or later. */
  wasUnassigned(partitionKey: string, node: number, since: number): boolean {
    return (
      this.#isDeleted(partitionKey) ||
      (this.#unassignedAt.get(`${partitionKey}@${node}`) ?? -1) >= since
    );
  }

  /** Whether the node had no such replica in some partition epoch after this one. */
  wasMovedAfter(partitionKey: string, node: number, partitionEpoch: number): boolean {
    return (this.#unassignedInEpoch.get(`${partitionKey}@${node}`) ?? -1) > partitionEpoch;
  }

  check(): void {
    for (const node of this.#cluster.nodes) {
      const { running } = node;
      if (running === undefined) continue;
      this.#checkImage('broker', node, running.broker?.image);
      this.#checkImage('controller', node, running.controller?.image);
      const state = running.controller?.quorum.state;
      if (state?.hard.halt !== undefined)
        throw new Violation('one-history', `node ${node.id} has halted because of a fork`);
      if (state?.role.kind === 'leader') this.#checkTerm(node.id, state.hard.term);
    }
  }

  #isDeleted(partitionKey: string): boolean {
    return this.#deleted.has(partitionKey.slice(0, partitionKey.indexOf('/')));
  }

  #checkImage(
    role: 'controller' | 'broker',
    node: WatchedNode,
    image: MetadataImage | undefined,
  ): void {
    const last = this.#last[role].getOrInsertComputed(node, () => ({
      image: undefined,
      start: node.starts,
    }));
    if (last.image === image || image === undefined) return;
    const before = last.start === node.starts ? last.image : undefined;
    last.image = image;
    last.start = node.starts;
    if (before !== undefined && image.revision < before.revision)
      throw new Violation(
        this.name,
        `node ${node.id}: back from revision ${before.revision} to ${image.revision}`,
      );
    this.#compareDigest(node, image);
    if (before?.topics !== image.topics) this.#comparePartitions(node, image);
  }

  #compareDigest({ id }: WatchedNode, { revision, history }: MetadataImage): void {
    const known = this.#digests.getOrInsertComputed(revision, () => history.digest);
    if (known !== history.digest)
      throw new Violation('one-history', `node ${id} has a different digest at ${revision}`);
  }

  #comparePartitions(node: WatchedNode, image: MetadataImage): void {
    const partitions: PartitionState[] = [];
    const texts: string[] = [];
    this.#noteDeleted(image);
    image.topics.forEach((topic) => {
      if (!this.#topics.has(topic.topicId)) this.#topics.set(topic.topicId, image.revision);
      topic.partitions.forEach((partition) => {
        partitions.push(partition);
        texts.push(`${topic.topicId}/${partition.partition} ${JSON.stringify(partition)}`);
        this.#checkPartition(`${topic.topicId}/${partition.partition}`, partition, image.revision);
      });
    });
    const text = texts.sort().join('\n');
    const known = this.#atRevision.get(image.revision);
    if (known === undefined) this.#atRevision.set(image.revision, text);
    else if (known !== text)
      throw new Violation(this.name, `node ${node.id} has a different image at ${image.revision}`);
  }

  #noteDeleted({ topics, revision }: MetadataImage): void {
    for (const [topicId, seen] of this.#topics) {
      if (revision <= seen || topics.has(topicId)) continue;
      this.#topics.delete(topicId);
      this.#deleted.add(topicId);
    }
  }

  #checkPartition(partitionKey: string, state: PartitionState, revision: number): void {
    const highest = this.#highest.get(partitionKey);
    if (highest !== undefined && highest.partitionEpoch >= state.partitionEpoch) return;
    this.#highest.set(partitionKey, state);
    for (const { id } of this.#cluster.nodes)
      if (!state.replicas.includes(id)) {
        this.#moved.add(`${partitionKey}@${id}`);
        this.#unassignedAt.set(`${partitionKey}@${id}`, revision);
        this.#unassignedInEpoch.set(`${partitionKey}@${id}`, state.partitionEpoch);
      }
    const { isr, elr, replicas, leader, suspects, leaderEpoch } = state;
    const fail = (problem: string): never => {
      throw new Violation('in-sync-sets', `${partitionKey} at ${revision}: ${problem}`);
    };
    if (highest !== undefined && leaderEpoch < highest.leaderEpoch)
      fail('the leader epoch decreased');
    if (isr.some((node) => !replicas.includes(node))) fail('an ISR member is not a replica');
    if (isr.some((node) => elr.includes(node))) fail('the ISR and ELR overlap');
    if (leader !== undefined && !isr.includes(leader)) fail('the leader is not in the ISR');
    if (suspects.some((node) => isr.includes(node) || elr.includes(node)))
      fail('a suspect is in the ISR or ELR');
    if (elr.length > 0) this.#world.reach('eligible outside the in-sync set');
    if (suspects.length > 0) this.#world.reach('suspect replica');
    const isEligibleElected =
      leader !== undefined && highest?.leader === undefined && highest?.elr.includes(leader);
    if (isEligibleElected === true) this.#world.reach('eligible replica elected');
    if (highest !== undefined && highest.semiSyncMembers.length > state.semiSyncMembers.length)
      this.#world.reach('semi-sync members settled');
    if (state.semiSyncMembers.some((node) => !isr.includes(node)))
      this.#world.reach('semi-sync member outside the in-sync set');
    if (highest !== undefined && highest.isr.length < isr.length) this.#world.reach('isr grows');
    if (highest !== undefined && highest.isr.length > isr.length) this.#world.reach('isr shrinks');
  }

  /** Checks that each term has at most one leader (rule raft-invariants). */
  #checkTerm(node: number, term: number): void {
    const known = this.#terms.get(term);
    if (known === undefined) this.#terms.set(term, node);
    else if (known !== node)
      throw new Violation(
        'election-safety',
        `nodes ${known} and ${node} lead the quorum in ${term}`,
      );
  }
}
