/** Looks into a running node, and tells what has changed since the last look. It changes nothing. */

import type { RunningNode } from '../../../broker/main/node.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { partitionMinIsr } from '../../../proto/metadata/eligibility.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { LogFields } from '../../../proto/runtime/logger.ts';
import type { PartitionState, ReplicaState } from '../../console/lesson-messages.ts';

/** A line of the node's log. Only text and numbers are kept of its fields. */
export interface LoggedEvent {
  readonly name: string;
  readonly message: string;
  readonly fields: Readonly<Record<string, string>>;
}

export interface NodeRoles {
  readonly kind: 'roles';
  readonly isBroker: boolean;
  readonly controller: 'none' | 'standby' | 'active';
}

type Untimed<State> = Omit<State, 'atMs' | 'cluster'>;
export type NodeState = NodeRoles | Untimed<PartitionState> | Untimed<ReplicaState>;

export function loggedEvent(name: string, message: string, fields: LogFields = {}): LoggedEvent {
  const simple = Object.entries(fields).flatMap(([key, value]): [string, string][] =>
    typeof value === 'string' || typeof value === 'number' ? [[key, String(value)]] : [],
  );
  return { name, message, fields: Object.fromEntries(simple) };
}

/** The lab looks after every event, so a look at an unchanged node must cost next to nothing. */
export class NodeStates {
  readonly #node: RunningNode;
  readonly #partitionEpochs = new Map<string, string>();
  readonly #replicas = new WeakMap<PartitionDriver, readonly unknown[]>();
  #image: MetadataImage | undefined;
  #controller: NodeRoles['controller'] | undefined;

  constructor(node: RunningNode) {
    this.#node = node;
  }

  changes(): NodeState[] {
    const states: NodeState[] = [];
    this.#addRoles(states);
    this.#addPartitions(states);
    for (const replica of this.#node.broker?.replicaManager?.replicas() ?? [])
      this.#addReplica(states, replica);
    return states;
  }

  #addRoles(states: NodeState[]): void {
    const { broker, controller: role } = this.#node;
    const controller = role === undefined ? 'none' : role.quorum.isActive ? 'active' : 'standby';
    if (controller !== this.#controller)
      states.push({ kind: 'roles', isBroker: broker !== undefined, controller });
    this.#controller = controller;
  }

  /** Takes the newer of the metadata that the node's two roles have. */
  #addPartitions(states: NodeState[]): void {
    const [broker, controller] = [this.#node.broker?.image, this.#node.controller?.image];
    const image = (broker?.revision ?? -1) > (controller?.revision ?? -1) ? broker : controller;
    if (image === this.#image) return;
    this.#image = image;
    image?.topics.forEach((topic) => {
      if (topic.isInternal) return;
      topic.partitions.forEach((state) => {
        const { leader = null, leaderEpoch, partitionEpoch, replicas, isr, elr } = state;
        const partition = `${topic.name}/${state.partition}`;
        const minInsyncReplicas = partitionMinIsr(topic, state);
        const version = `${partitionEpoch} ${minInsyncReplicas}`;
        if (this.#partitionEpochs.get(partition) === version) return;
        this.#partitionEpochs.set(partition, version);
        const sets = { replicas, isr, elr, minInsyncReplicas };
        states.push({ kind: 'partition', partition, leader, leaderEpoch, partitionEpoch, ...sets });
      });
    });
  }

  #addReplica(states: NodeState[], replica: PartitionDriver): void {
    const { logEndOffset: logEnd, highWatermark } = replica;
    const { isrSize, storedEnd } = replica.status;
    const [leadingEpoch, { epochs }] = [replica.leadership?.epoch ?? null, replica.log];
    const values = [leadingEpoch, isrSize, logEnd, storedEnd, highWatermark, epochs];
    if (this.#replicas.get(replica)?.every((value, at) => value === values[at])) return;
    const topic = this.#image?.topics.get(replica.topicId);
    if (topic === undefined || topic.isInternal) return;
    this.#replicas.set(replica, values);
    states.push({
      kind: 'replica',
      partition: `${topic.name}/${replica.partition}`,
      node: replica.status.nodeId,
      leadingEpoch,
      isrSize,
      logEnd,
      storedEnd,
      watermark: highWatermark,
      epochs: epochs.map(({ epoch, startOffset }) => [epoch, startOffset]),
    });
  }
}
