/** Finds and moves the leaders of partitions, and with them the coordinators. */

import { invalidRequest, validateNodeId, validatePartition } from '../../../client/validation.ts';
import { groupsTopic, transactionsTopic } from '../../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { internalPartition } from '../../../proto/records/internal-partition.ts';
import { checkName, checkOptions } from '../arguments.ts';
import type { CoordinatorKey, MoveOptions } from '../cluster.ts';
import type { Brokers, NamedPartition } from './brokers.ts';
import { NotYet, type Wait, type WaitOptions } from './wait.ts';

export function findLeader(
  brokers: Brokers,
  target: NamedPartition,
  options: WaitOptions,
): Promise<number> {
  const wait = brokers.waits.begin(options, 'leaderOf');
  return wait.until(`a leader of ${nameOf(target)}`, () => brokers.leaderOf(target).id);
}

export async function moveLeader(
  brokers: Brokers,
  target: NamedPartition,
  options: MoveOptions,
): Promise<number> {
  const wait = brokers.waits.begin(options, 'moveLeader', ['to']);
  const wanted = options.to === undefined ? undefined : validateNodeId(options.to);
  const subject = `the leader of ${nameOf(target)} to move`;
  const leader = await wait.until(subject, () => chooseSuccessor(brokers, target, wanted));
  const { partition, replicas } = brokers.partition(target);
  const { topic } = target;
  // The controller would soon give the partition back to the first of its replicas.
  await brokers.change(wait, subject, 'reassignPartition', {
    topic,
    partition,
    replicas: [leader, ...replicas.filter((node) => node !== leader)],
    expectedReplicas: [],
  });
  const election = {
    topic,
    partition,
    leader,
    unclean: false,
    dryRun: false,
    expectedCandidates: [],
  };
  await brokers.change(wait, subject, 'electLeader', election);
  await wait.until(subject, () => {
    const { id } = brokers.leaderOf(target);
    if (id !== leader) throw new NotYet(`node ${id} still leads`);
  });
  await brokers.spread(wait, subject, brokers.image.revision);
  return leader;
}

function chooseSuccessor(
  brokers: Brokers,
  target: NamedPartition,
  wanted: NodeId | undefined,
): NodeId {
  const { replicas, isr } = brokers.partition(target);
  if (wanted === undefined ? replicas.length === 1 : !replicas.includes(wanted))
    throw new HighwaterError(
      'INVALID_REQUEST',
      `${nameOf(target)} has replicas only on ${replicas.length === 1 ? 'node' : 'nodes'} ${replicas.join(', ')}; use more nodes or a higher replication factor`,
    );
  const current = brokers.leaderOf(target).id;
  const candidates = wanted === undefined ? replicas.filter((node) => node !== current) : [wanted];
  const serving = brokers.serving().map(({ id }) => id);
  const successor = candidates.find((node) => isr.includes(node) && serving.includes(node));
  if (successor !== undefined) return successor;
  throw new NotYet(`the replicas on ${candidates.join(', ')} are down or not in sync`);
}

/** The partition of an internal topic whose leader coordinates `key`. It creates that topic if need be. */
export function coordinatorPartition(
  brokers: Brokers,
  key: CoordinatorKey,
  { timeoutMs }: WaitOptions,
): Promise<NamedPartition> {
  const isGroup = typeof key === 'string';
  const name = isGroup
    ? checkName(key, 'group')
    : checkName(checkOptions(key, ['transactionalId'], 'key').transactionalId, 'transactionalId');
  const topic = isGroup ? groupsTopic : transactionsTopic;
  return brokers.waits
    .begin({ timeoutMs }, 'options')
    .until(`a coordinator of "${name}"`, async () => {
      await brokers.call(brokers.freshest, (api, context) =>
        (isGroup ? api.groups : api.transactions).findCoordinator(context, name),
      );
      return { topic, partition: internalPartition(name, brokers.topic(topic).partitions.size) };
    });
}

/** Gives nodes that have returned with an empty disk their votes back. */
export async function replaceVoters(
  brokers: Brokers,
  nodes: readonly { readonly nodeId: NodeId }[],
  wait: Wait,
): Promise<void> {
  for (const { nodeId } of nodes) {
    const change = { nodeId, remove: false, address: '', replace: true };
    const subject = `node ${nodeId} to rejoin the controllers`;
    await wait.until(subject, () =>
      brokers.change(wait, subject, 'changeVoter', change).catch((caught: unknown) => {
        const { code, message } = HighwaterError.from(caught);
        throw code === 'INVALID_VOTERS' || code === 'UNKNOWN_BROKER' ? new NotYet(message) : caught;
      }),
    );
  }
}

/** Describes a replica on a serving node that has yet to catch up with its leader, if there is one. */
export function findLaggingReplica(brokers: Brokers): string | undefined {
  const serving = brokers.serving().map(({ id }) => id);
  if (serving.length === 0) return undefined;
  for (const { name, partitions } of brokers.image.topics.values())
    for (const { partition, leader, replicas, isr } of partitions.values()) {
      const lagging = replicas.find((node) => serving.includes(node) && !isr.includes(node));
      if (leader !== undefined && lagging !== undefined)
        return `node ${lagging} is not in sync for ${name}/${partition}`;
    }
  return undefined;
}

function nameOf({ topic, partition }: NamedPartition): string {
  if (typeof partition === 'object')
    throw invalidRequest(
      "the partition comes before the options, as in moveLeader('orders', 0, { to: 2 })",
    );
  return `${checkName(topic, 'topic')}/${validatePartition(partition)}`;
}
