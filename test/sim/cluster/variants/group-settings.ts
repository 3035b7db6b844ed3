/**
 * The `--group-settings` variant: an operator keeps changing the settings of groups that are at work. The
 * groups' own checkers then show that no change loses a commit or gives a partition two owners.
 */
import { openClient } from '../../../../client/client.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { groupSettings } from '../../../../proto/model/settings/group-settings.ts';
import { choose } from '../../world.ts';
import type { ClusterClients } from '../clients/cluster-clients.ts';
import { SimKafkaGroup } from '../clients/kafka-group.ts';
import type { SimCluster } from '../sim-cluster.ts';

/** The shortest session ends during a member's stall. */
const values: Readonly<Record<string, readonly (number | 'default')[]>> = {
  'consumer.session.timeout.ms': [1_000, 1_500, 10_000, 'default'],
  'consumer.heartbeat.interval.ms': [100, 60_000, 'default'],
  'consumer.assignment.interval.ms': [1_000, 'default'],
};

const withBacklog = 'group settings changed with a backlog';
const withOwners = 'group settings changed while Kafka members own partitions';

export const groupSettingGoals: readonly string[] = [
  withBacklog,
  withOwners,
  'kafka-consumer told another heartbeat interval',
  ...groupSettings.map(({ name }) => `group setting ${name} changed`),
];

export class SimGroupSettings {
  #isStopped = false;

  constructor(cluster: SimCluster, groups: ClusterClients['groups']) {
    if (groups.length === 0) return;
    this.#run(cluster, groups).catch((caught: unknown) => {
      if (!(caught instanceof HighwaterError && caught.retriable))
        cluster.world.fail('no-defect', `changing group settings: ${String(caught)}`);
    });
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #run(cluster: SimCluster, groups: ClusterClients['groups']): Promise<void> {
    const { world, addresses: brokers } = cluster;
    const random = world.random.fork('group settings');
    await using client = await openClient(cluster.clientRuntime('group-operator'), { brokers });
    for (; !this.#isStopped; await world.sleep(50 + random.below(400))) {
      const group = choose(random, groups);
      const { name } = choose(random, groupSettings);
      const value = choose(random, values[name] ?? []);
      const change = { [name]: value === 'default' ? undefined : value };
      const before = cluster.image.groupConfigs.get(group.name)?.config.get(name);
      await client.groups
        .alter(group.name, change, { timeoutMs: 2_000 })
        .catch((caught: unknown) => {
          if (!HighwaterError.from(caught).retriable) throw caught;
        });
      if (cluster.image.groupConfigs.get(group.name)?.config.get(name) === before) continue;
      world.reach(`group setting ${name} changed`);
      // The simulated Kafka members commit, but do not read.
      if (group instanceof SimKafkaGroup) {
        if (group.isCaughtUp) world.reach(withOwners);
      } else if (!group.isCaughtUp) world.reach(withBacklog);
    }
  }
}
