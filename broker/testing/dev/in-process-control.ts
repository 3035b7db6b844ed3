/** Disturbs nodes that live in this process. */
import type { ControlledNode, NodeAction } from '../../../proto/console/messages.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Cluster } from '../cluster.ts';
import { type ClusterControl, type Condition, offersOf } from './cluster-control.ts';

/** Whatever reaches a slowed node takes so much longer. */
const slowMs = 200;

export class InProcessControl implements ClusterControl {
  readonly #cluster: Cluster;
  readonly #http: readonly string[];
  readonly #conditions = new Map<number, Condition>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#http = cluster.dashboards;
  }

  nodes(): readonly ControlledNode[] {
    return this.#http.map((_, index) => {
      const condition = this.#conditionOf(index + 1);
      return { id: index + 1, condition, offers: offersOf(condition, true) };
    });
  }

  http(id: number): string {
    return this.#http[id - 1] ?? '';
  }

  async act(id: number, action: NodeAction): Promise<void> {
    const condition = this.#conditionOf(id);
    if (this.http(id) === '' || !offersOf(condition, true).includes(action))
      throw new HighwaterError('INVALID_REQUEST', `${action}: node ${id} is ${condition}`);
    switch (action) {
      case 'kill':
        await this.#cluster.kill(id);
        this.#conditions.set(id, 'killed');
        return;
      case 'pause':
        this.#cluster.pause(id);
        this.#conditions.set(id, 'paused');
        return;
      case 'resume':
        this.#cluster.resume(id);
        this.#conditions.set(id, 'running');
        return;
      case 'isolate':
        this.#cluster.isolate(id);
        this.#conditions.set(id, 'isolated');
        return;
      case 'slow':
        this.#cluster.slow(id, slowMs);
        this.#conditions.set(id, 'slowed');
        return;
      case 'heal':
        this.#cluster.heal(id);
        this.#cluster.slow(id, 0);
        this.#conditions.set(id, 'running');
        return;
      case 'restart':
        this.#conditions.set(id, 'starting');
        try {
          await this.#cluster.restart(id);
          this.#conditions.set(id, 'running');
        } catch (caught) {
          this.#conditions.set(id, 'killed');
          throw caught;
        }
    }
  }

  /** A node that ended by itself is as dead as one that was killed. */
  #conditionOf(id: number): Condition {
    const condition = this.#conditions.get(id) ?? 'running';
    return condition !== 'starting' && !this.#cluster.isRunning(id) ? 'killed' : condition;
  }
}
