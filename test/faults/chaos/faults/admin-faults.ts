/** Admin operations used as faults: voter changes, leadership transfers and reassignments. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../../../client/index.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { until } from '../../../../tools/testing/cluster-view.ts';
import { oneOf } from '../../fuzz/random.ts';
import { type FaultContext, replicationFactor } from './fault.ts';

const timeoutMs = 2_000;
const completionTimeoutMs = 180_000;

/** Removes a voter from the quorum and adds it back with the same storage. */
export async function changeVoters({ client, node, durationMs }: FaultContext): Promise<void> {
  await removeVoter(client, node);
  await sleep(durationMs);
  await addVoter(client, node);
}

export async function removeVoter(client: Client, node: number): Promise<void> {
  await changeVotersUntil(
    client,
    (voters) => !voters.includes(node),
    () => client.admin.removeVoter(node, { timeoutMs }),
  );
}

export async function addVoter(client: Client, node: number): Promise<void> {
  await changeVotersUntil(
    client,
    (voters) => voters.includes(node),
    () => client.admin.addVoter(node, { timeoutMs }),
  );
}

/** Retries `change` until its effect is visible, because the response may be lost. */
async function changeVotersUntil(
  client: Client,
  isDone: (voters: readonly number[]) => boolean,
  change: () => Promise<void>,
): Promise<void> {
  let lastError: unknown;
  const voters = async (): Promise<number[]> => {
    const cluster = await client.admin.describeCluster({ timeoutMs });
    return cluster.voters.filter(({ isLearner }) => !isLearner).map(({ nodeId: node }) => node);
  };
  const tryChange = async (): Promise<number[]> => {
    const before = await voters();
    if (isDone(before)) return before;
    await change().catch((caught: unknown) => {
      lastError = caught;
    });
    return voters();
  };
  await until(tryChange, isDone, 'the voter change to take effect', completionTimeoutMs).catch(
    (cause: unknown) => {
      throw new Error(`${String(cause)}; last error: ${String(lastError)}`, { cause });
    },
  );
}

export async function transferController({ client, node }: FaultContext): Promise<void> {
  // The transfer may legitimately fail if the target is down or lagging.
  await client.admin.transferController(node, { timeoutMs }).catch(() => undefined);
}

/** Drains leadership from a node, then undoes the drain. */
export async function drain({ client, node, durationMs }: FaultContext): Promise<void> {
  await retry(() => client.admin.drainBroker(node, { timeoutMs }));
  await sleep(durationMs);
  await retry(() => client.admin.drainBroker(node, { undo: true, timeoutMs }));
}

/** Starts replacing one replica of a random partition with the spare node. */
export async function reassign({ cluster, client, random }: FaultContext): Promise<void> {
  await retry(async () => {
    const topics = await client.admin.listTopics({ timeoutMs });
    const { name } = oneOf(random, topics);
    const { partitions } = await client.admin.describeTopic(name, { timeoutMs });
    const { partition, replicas } = oneOf(random, partitions);
    const spare = cluster.nodes.map(({ id }) => id).filter((id) => !replicas.includes(id));
    const kept = replicas.slice(1, replicationFactor);
    const target = random.below(2) === 0 ? [...spare, ...kept] : [...kept, ...spare];
    if (spare.length !== 1 || target.length !== replicationFactor) return; // Already reassigning.
    await client.admin.reassignPartition({ topic: name, partition }, target, { timeoutMs });
  });
}

/** Starts the reassignments that balance replicas and preferred leaders across brokers. */
export async function spread({ client }: FaultContext): Promise<void> {
  await retry(async () => {
    const { moves } = await client.admin.planSpread({ timeoutMs });
    for (const { topic, partition, to } of moves)
      await client.admin.reassignPartition({ topic, partition }, to, { timeoutMs });
  });
}

/** Decommissions a broker, then restarts it so that it registers again with its old data. */
export async function removeBroker({ cluster, client, node }: FaultContext): Promise<void> {
  const tryRemove = async (): Promise<string> => {
    try {
      await client.admin.removeBroker(node, { timeoutMs });
      return 'in progress';
    } catch (caught) {
      return HighwaterError.from(caught).code;
    }
  };
  const isGone = (code: string): boolean => code === 'UNKNOWN_BROKER';
  await until(tryRemove, isGone, `broker ${node} to be removed`, completionTimeoutMs);
  await cluster.node(node).kill('SIGTERM');
  cluster.node(node).start();
}

const settings: readonly Readonly<Record<string, string>>[] = [
  { 'segment.bytes': '65536' },
  { 'segment.bytes': '131072' },
  { 'replica.lag.time.max.ms': '500' },
  { 'replica.lag.time.max.ms': '5000' },
  { 'max.message.bytes': '65536' },
  { 'max.message.bytes': '1048576' },
  { 'min.insync.replicas': '3' },
  { 'min.insync.replicas': '2' },
];

/** Changes a topic setting without weakening the topic's durability guarantee. */
export async function alter({ client, random }: FaultContext): Promise<void> {
  await retry(async () => {
    const { name } = oneOf(random, await client.admin.listTopics({ timeoutMs }));
    await client.admin.alterTopic(name, oneOf(random, settings), { timeoutMs });
  });
}

async function retry(change: () => Promise<unknown>): Promise<void> {
  await until(
    async () => {
      await change();
      return true;
    },
    (isDone) => isDone,
    'the admin request to succeed',
    completionTimeoutMs,
  );
}
