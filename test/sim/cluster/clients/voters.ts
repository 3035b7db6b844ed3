/**
 * Removes and adds controller voters during the faults, one at a time. A removed voter keeps
 * running and is later added back with its existing storage.
 */
import { type Client, openClient } from '../../../../client/client.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { SimNode } from '../sim-node.ts';
import type { VotersPlan } from '../swarm.ts';

const callOptions = { timeoutMs: 5_000 };

export class SimVoters {
  readonly #cluster: SimCluster;
  readonly #plan: VotersPlan;
  readonly #random: SeededRandom;
  #client: Client | undefined;
  #isStopped = false;

  constructor(cluster: SimCluster, plan: VotersPlan) {
    this.#cluster = cluster;
    this.#plan = plan;
    this.#random = cluster.world.random.fork('voters');
  }

  async run(): Promise<void> {
    const { world } = this.#cluster;
    this.#client = await openClient(this.#cluster.clientRuntime('voters'), {
      brokers: this.#cluster.addresses,
      connectTimeoutMs: 120_000,
    });
    while (!this.#isStopped) {
      await world.sleep(1 + this.#random.below(2 * this.#plan.everyMs));
      if (!this.#isStopped) await this.#change();
    }
    await this.#client.close();
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #change(): Promise<void> {
    const admin = this.#client?.admin;
    const voters = new Set(this.#cluster.image.voters.map(({ nodeId }) => nodeId));
    const controllers = this.#cluster.nodes.filter(({ isVoter }) => isVoter);
    const outside = controllers.filter(({ id }) => !voters.has(id));
    const inside = controllers.filter(({ id }) => voters.has(id));
    const shouldAdd = inside.length < 2 || this.#random.below(2) === 0;
    const node = this.#chooseNode(shouldAdd && outside.length > 0 ? outside : inside);
    if (node === undefined) return;
    const action = voters.has(node.id) ? 'remove' : 'add';
    if (action === 'remove' && inside.length < 2) return;
    await this.#attempt(action, node, () =>
      action === 'add'
        ? admin?.addVoter(node.id, { ...callOptions, address: `${node.host}:9093` })
        : admin?.removeVoter(node.id, callOptions),
    );
  }

  async #attempt(
    action: 'add' | 'remove',
    { id }: SimNode,
    act: () => Promise<unknown> | undefined,
  ): Promise<void> {
    const { world } = this.#cluster;
    world.note(`voters: ${action} ${id}`);
    try {
      await act();
      world.reach(`voters: ${action}`);
    } catch (caught) {
      const { code, message } = HighwaterError.from(caught);
      world.note(`voters: ${action} ${id} rejected, ${code} ${message}`);
      world.reach(`voters: ${action} ${code}`);
    }
  }

  #chooseNode(nodes: readonly SimNode[]): SimNode | undefined {
    return nodes.length === 0 ? undefined : nodes[this.#random.below(nodes.length)];
  }
}
