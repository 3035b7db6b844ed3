/**
 * Exhaustive search of elections after crashes in which replicas silently lose the end of their
 * log.
 *
 * Replication is reduced to atomic steps so that the search can finish several epochs. The
 * partition state changes and the election are the controller's own code.
 */

import {
  type LogTrust,
  releasePartitions,
} from '../../../../controller/state/core/brokers/fencing.ts';
import { evaluateElection } from '../../../../controller/state/core/elections/election.ts';
import { electedState } from '../../../../controller/state/core/elections/election-tracker.ts';
import {
  nextState,
  union,
  withIsr,
  without,
} from '../../../../controller/state/core/partition-state.ts';
import type { TopicImage } from '../../../../proto/metadata/image.ts';
import { type PartitionState, record } from '../../../../proto/metadata/records.ts';
import { type NodeId, nodeId } from '../../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { after, clusterOf, state, theTopic } from '../../../proto/metadata/metadata-builders.ts';

export interface TailLossOptions {
  readonly acks: 'all' | 'semi-sync';
  readonly replicas: number;
  /** Both min ISR and the semi-sync k. One replica fewer than this may lose records. */
  readonly copies: number;
  readonly maxRecords: number;
  readonly maxEpoch: number;
  /** False models a recovery that does not compare the log with its verified end. */
  readonly checksVerifiedEnd?: boolean;
}

interface Replica {
  /** One character per record: the leader epoch in which it was written. */
  readonly log: string;
  readonly verifiedEpoch: number;
  readonly verifiedEnd: number;
}

interface Model {
  readonly partition: PartitionState;
  readonly replicas: readonly Replica[];
  readonly acknowledged: string;
  readonly losses: number;
}

type Step = readonly [action: string, next: Model];

/** Visits every reachable state. Returns the shortest path to a violation, if there is one. */
export function searchTailLoss(options: TailLossOptions): { states: number; violation?: string } {
  const search = new TailLossModel(options);
  const queue: Step[] = [['start', search.initial]];
  const seen = new Set<string>();
  for (const [path, model] of queue) {
    const violation = search.check(model);
    if (violation !== undefined) return { states: seen.size, violation: `${violation}: ${path}` };
    for (const [action, nextState] of search.steps(model)) {
      const next = search.acknowledge(nextState);
      const key = stateKey(next);
      if (seen.has(key)) continue;
      seen.add(key);
      queue.push([`${path}, ${action}`, next]);
    }
  }
  return { states: seen.size };
}

class TailLossModel {
  readonly initial: Model;
  readonly #options: TailLossOptions;
  readonly #topic: TopicImage;

  constructor(options: TailLossOptions) {
    const nodes = Array.from({ length: options.replicas }, (_, index) => nodeId(index + 1));
    const config = new Map([['min.insync.replicas', `${options.copies}`]]);
    const created = {
      topicId: theTopic,
      name: 't',
      isInternal: false,
      config,
      partitions: [state(nodes)],
    };
    const topic = after(clusterOf(...nodes), record('topicCreated', created)).topics.get(theTopic);
    if (topic === undefined) throw new Error('the topic was not created');
    this.#options = options;
    this.#topic = topic;
    this.initial = {
      partition: {
        ...state(nodes),
        semiSyncMembers: options.acks === 'all' ? [] : nodes,
        semiSyncReplicas: options.copies,
      },
      replicas: nodes.map(() => ({ log: '', verifiedEpoch: 1, verifiedEnd: 0 })),
      acknowledged: '',
      losses: 0,
    };
  }

  check(model: Model): string | undefined {
    const { leader, replicas } = model.partition;
    if (leader === undefined)
      return this.#elect(model, replicas) === undefined
        ? 'rule partitions-get-leaders: no leader although all replicas responded'
        : undefined;
    return replicaOf(model, leader).log.startsWith(model.acknowledged)
      ? undefined
      : 'rule leader-has-acked-records: the leader lacks an acknowledged record';
  }

  /** Acknowledges as much as the level allows. */
  acknowledge(model: Model): Model {
    const { leader, isr } = model.partition;
    const { acks, copies } = this.#options;
    if (leader === undefined || isr.length < copies) return model;
    const end = storedEnds(model)[acks === 'all' ? isr.length - 1 : copies - 1] ?? 0;
    const { log } = replicaOf(model, leader);
    if (end <= model.acknowledged.length || !log.startsWith(model.acknowledged)) return model;
    return { ...model, acknowledged: log.slice(0, end) };
  }

  *steps(model: Model): Generator<Step, void> {
    const { leader, replicas, leaderEpoch } = model.partition;
    for (const node of replicas) {
      if (node !== leader || leaderEpoch < this.#options.maxEpoch)
        yield* this.#failures(model, node);
    }
    if (leader !== undefined) return yield* this.#replication(model, leader);
    for (let mask = 1; mask < 2 ** replicas.length; mask++) {
      const responders = replicas.filter((_, index) => mask & (1 << index));
      const next = this.#elect(model, responders);
      if (next !== undefined) yield [`elect among ${responders.join('+')}`, next];
    }
  }

  *#failures(model: Model, node: NodeId): Generator<Step, void> {
    const { copies, checksVerifiedEnd = true } = this.#options;
    yield [`fence ${node}`, this.#release(model, node, 'intact')];
    yield [`crash ${node}`, this.#release(model, node, 'unconfirmed')];
    if (model.losses >= copies - 1) return;
    const { log, verifiedEnd } = replicaOf(model, node);
    for (let end = 0; end < log.length; end++) {
      const damaged = {
        ...withReplica(model, node, { log: log.slice(0, end) }),
        losses: model.losses + 1,
      };
      const trust = checksVerifiedEnd && end < verifiedEnd ? 'suspect' : 'unconfirmed';
      yield [`crash ${node} keeping ${end}`, this.#release(damaged, node, trust)];
    }
  }

  *#replication(model: Model, leader: NodeId): Generator<Step, void> {
    const { partition, acknowledged } = model;
    const { log, verifiedEnd: epochStart } = replicaOf(model, leader);
    const change = (sets: Partial<PartitionState>): Model => ({
      ...model,
      partition: nextState(this.#topic, partition, sets),
    });
    if (log.length < this.#options.maxRecords)
      yield ['append', withReplica(model, leader, { log: log + partition.leaderEpoch })];
    const required = Math.max(epochStart, acknowledged.length);
    for (const node of without(partition.replicas, [leader])) {
      const follower = replicaOf(model, node);
      const agrees = log.startsWith(follower.log);
      const next = agrees ? log.slice(0, follower.log.length + 1) : follower.log.slice(0, -1);
      const verified =
        agrees && next.length >= epochStart
          ? { verifiedEpoch: partition.leaderEpoch, verifiedEnd: epochStart }
          : { verifiedEnd: Math.min(follower.verifiedEnd, next.length) };
      yield [`replicate ${node}`, withReplica(model, node, { log: next, ...verified })];
      if (follower.verifiedEpoch === partition.leaderEpoch && follower.log.length >= required)
        yield [`join ${node}`, change(withIsr(partition, union(partition.isr, [node])))];
    }
    const canSettle = (storedEnds(model)[this.#options.copies - 1] ?? -1) >= required;
    if (this.#options.acks === 'semi-sync' && canSettle)
      yield ['settle', change({ semiSyncMembers: partition.isr })];
  }

  #release(model: Model, node: NodeId, trust: LogTrust): Model {
    const hosted = { topic: this.#topic, partition: model.partition };
    const [released] = releasePartitions([hosted], node, () => trust).records;
    const change = released?.body;
    const isStep = change?.kind === 'electionStarted' || change?.kind === 'partitionChanged';
    return isStep && change.value.state !== undefined
      ? { ...model, partition: change.value.state }
      : model;
  }

  #elect(model: Model, responders: readonly NodeId[]): Model | undefined {
    const { partition } = model;
    const reports = responders.map((node) => {
      const { log, verifiedEpoch } = replicaOf(model, node);
      return {
        nodeId: node,
        brokerEpoch: brokerEpoch(1),
        verifiedEpoch: leaderEpoch(verifiedEpoch),
        storedEnd: offset(log.length),
        isSuspect: false,
        logStart: offset(0),
      };
    });
    const verdict = evaluateElection(
      {
        ...partition,
        reports,
        minInsyncReplicas: this.#options.copies,
        reachable: [],
        decidableSinceMs: undefined,
        graceMs: 0,
        hasStaleSets: false,
        mayLackHolders: false,
        uncleanRecovery: 'wait',
      },
      0,
    );
    if (verdict.kind !== 'elected') return undefined;
    const verified = {
      verifiedEpoch: partition.leaderEpoch,
      verifiedEnd: replicaOf(model, verdict.leader).log.length,
    };
    return {
      ...withReplica(model, verdict.leader, verified),
      partition: electedState({ topic: this.#topic, partition }, verdict),
    };
  }
}

/**
 * The log ends of the ISR, largest first. A member that has not verified the epoch counts as -1.
 */
function storedEnds(model: Model): number[] {
  return model.partition.isr
    .map((node) => replicaOf(model, node))
    .map(({ log, verifiedEpoch }) =>
      verifiedEpoch === model.partition.leaderEpoch ? log.length : -1,
    )
    .sort((a, b) => b - a);
}

function replicaOf(model: Model, node: NodeId): Replica {
  const replica = model.replicas[node - 1];
  if (replica === undefined) throw new Error(`no replica on node ${node}`);
  return replica;
}

function withReplica(model: Model, node: NodeId, change: Partial<Replica>): Model {
  return {
    ...model,
    replicas: model.replicas.with(node - 1, { ...replicaOf(model, node), ...change }),
  };
}

function stateKey({ partition, replicas, acknowledged, losses }: Model): string {
  const { leader, leaderEpoch, isr, elr, semiSyncMembers, suspects, unconfirmed } = partition;
  const sets = [isr, elr, semiSyncMembers, suspects, unconfirmed].map((set) =>
    set.reduce((mask, node) => mask | (1 << node), 0),
  );
  const logs = replicas.map(
    ({ log, verifiedEpoch, verifiedEnd }) => `${log}.${verifiedEpoch}.${verifiedEnd}`,
  );
  return [leader, leaderEpoch, acknowledged, losses, ...sets, ...logs].join();
}
