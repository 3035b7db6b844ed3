/** The `--locks` variant: contenders with skewed clocks that pause, while coordinators change. */

import { locksTopicPartitions } from '../../../../broker/coordinator/lock/core/lock-table.ts';
import { type Client, openClient } from '../../../../client/client.ts';
import type { ClientRuntime } from '../../../../client/connection/connection-pool.ts';
import { topicNamed } from '../../../../proto/metadata/image.ts';
import { locksTopic } from '../../../../proto/metadata/topic-name.ts';
import type { PartitionNumber } from '../../../../proto/model/ids.ts';
import { internalPartition } from '../../../../proto/records/internal-partition.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import type { VirtualClock } from '../../../../tools/testing/virtual/virtual-clock.ts';
import {
  Contender,
  contendedLock,
  guardedTopic,
  prepareContention,
  readGuardedLog,
} from '../../../support/locks/contender.ts';
import {
  checkGrants,
  checkLockHistory,
  type GuardedRecord,
  type LockEvent,
} from '../../../support/locks/lock-history.ts';
import { choose, formatError, Violation } from '../../world.ts';
import { halted } from '../convergence.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { ClusterSwarm } from '../swarm.ts';
import { withSmallCoordinators } from './small-coordinators.ts';

const auditMs = 120_000;

export function withLocks(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  // Rules lock-grants-are-linearizable, lock-tokens-never-fall and fence-stops-older-tokens assume that
  // committed records survive.
  const losesRecords =
    swarm.isOverBudget || swarm.unclean !== undefined || swarm.forgetsMs !== undefined;
  if (losesRecords) return swarm;
  return { ...withSmallCoordinators(swarm, random.fork('coordinators')), usesLocks: true };
}

export class SimLocks {
  readonly #cluster: SimCluster;
  readonly #random: SeededRandom;
  readonly #events: LockEvent[] = [];
  readonly #stop = new AbortController();
  readonly #running: Promise<void>[] = [];

  constructor(cluster: SimCluster, random = cluster.world.random.fork('locks')) {
    this.#cluster = cluster;
    this.#random = random;
  }

  async start(): Promise<void> {
    const { world, brokers } = this.#cluster;
    while (brokers.some(({ id }) => this.#cluster.image.brokers.get(id) === undefined))
      await world.sleep(50);
    const admin = await this.#connect(this.#cluster.clientRuntime('lock-admin'));
    await prepareContention(admin, Math.min(3, this.#cluster.swarm.machines ?? brokers.length));
    for (const actor of [
      this.#transferLeaders(admin),
      ...[1, 2, 3].map((number) => this.#contend(`contender-${number}`)),
    ])
      this.#running.push(
        actor.catch((caught: unknown) => world.fail('locks', formatError(caught))),
      );
  }

  stop(): void {
    this.#stop.abort();
  }

  /** Throws the first violation. The log cannot be read while a partition waits for an operator. */
  async audit(): Promise<void> {
    const { world } = this.#cluster;
    await world.time.complete(Promise.all(this.#running), auditMs);
    const [violation] = world.reached.has(halted)
      ? checkGrants(this.#events)
      : checkLockHistory(this.#events, await world.time.complete(this.#readLog(), auditMs));
    if (violation !== undefined) throw new Violation('locks', violation);
  }

  async #readLog(): Promise<GuardedRecord[]> {
    const client = await this.#connect(this.#cluster.clientRuntime('lock-auditor'));
    const log = await readGuardedLog(client);
    await client.close();
    return log;
  }

  async #contend(name: string): Promise<void> {
    const { world } = this.#cluster;
    const random = this.#random.fork(name);
    const skew = {
      rate: 0.99 + random.below(21) / 1000,
      wallSkewMs: random.below(60_000) - 30_000,
    };
    const runtime = this.#cluster.clientRuntime(name, skew);
    const { clock } = runtime;
    const client = await this.#connect(runtime);
    const record = (event: LockEvent): void => {
      this.#events.push(event);
      world.reach(`lock ${event.kind}`);
      // Random pauses rarely hit the holder.
      if (event.kind === 'held' && random.below(60) === 0) void this.#pause(clock, 1_200);
      if (event.kind !== 'held') world.note(`${name} ${event.kind} ${event.token}`);
      else if (event.token >> 32n < this.#coordinatorEpoch)
        world.reach('lock held across a failover');
    };
    const { signal } = this.#stop;
    const contender = new Contender({
      client,
      clock,
      random,
      signal,
      record,
      now: () => world.time.now(),
    });
    await Promise.all([contender.run(), this.#pauseAtTimes(clock, random.fork('pauses'))]);
    await client.close();
  }

  async #pauseAtTimes(clock: VirtualClock, random: SeededRandom): Promise<void> {
    const { world } = this.#cluster;
    for (;;) {
      await world.sleep(random.below(6_000));
      if (this.#stop.signal.aborted) return;
      await this.#pause(clock, random.below(2_000));
    }
  }

  async #pause(clock: VirtualClock, ms: number): Promise<void> {
    clock.pause();
    await this.#cluster.world.sleep(ms);
    clock.resume();
  }

  /** Crashes alone would rarely hit the few partitions that matter here. */
  async #transferLeaders(client: Client): Promise<void> {
    const { signal } = this.#stop;
    const random = this.#random.fork('transfers');
    const targets = [
      { topic: locksTopic, partition: this.#lockPartition },
      { topic: guardedTopic, partition: 0 },
    ];
    while (!signal.aborted) {
      await this.#cluster.world.sleep(random.below(2_000));
      const leader = choose(random, this.#cluster.brokers).id;
      await client.admin
        .electLeader(choose(random, targets), { leader, timeoutMs: 500, signal })
        .catch(() => undefined);
    }
    await client.close();
  }

  get #lockPartition(): PartitionNumber {
    return internalPartition(
      contendedLock,
      this.#cluster.swarm.coordinators?.partitions ?? locksTopicPartitions,
    );
  }

  get #coordinatorEpoch(): number {
    return (
      topicNamed(this.#cluster.image, locksTopic)?.partitions.get(this.#lockPartition)
        ?.leaderEpoch ?? 0
    );
  }

  #connect(runtime: ClientRuntime): Promise<Client> {
    return openClient(runtime, { brokers: this.#cluster.addresses, connectTimeoutMs: auditMs });
  }
}
