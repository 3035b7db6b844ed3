/** The whole upgrade from the previous version, with the chaos test's workloads and checks. */
import { expect, it } from 'vitest';
import type { Client } from '../../../client/index.ts';
import { until } from '../../../tools/testing/cluster-view.ts';
import type { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { recoveryTimeoutMs, waitUntilHealthy } from '../../faults/chaos/faults/fault.ts';
import { injectFaults } from '../../faults/chaos/injector.ts';
import { LoadedRun, workloadSettings } from '../../faults/chaos/loaded-run.ts';
import { application } from '../../faults/chaos/logins.ts';
import { optionalWorkloads } from '../../faults/chaos/workloads/catalog.ts';
import { type Build, thisBuild } from '../../support/builds.ts';
import { summarizeViolations } from '../../support/evidence.ts';
import { backedUpTopics, describeAccess, expectRestorable, takeBackup } from './backup.ts';
import {
  newLevel,
  oldLevel,
  requirePreviousVersion,
  startMixedCluster,
  useBuild,
} from './mixed-cluster.ts';
import { startMirrorWorkload, startScheduleWorkload } from './workloads.ts';

const workloads = {
  ...optionalWorkloads,
  schedules: startScheduleWorkload,
  mirror: startMirrorWorkload,
};

it('rolls forward, back and forward again under load and crashes, finalizes, and restores', async (context) => {
  const previous = requirePreviousVersion(context);
  const cluster = await startMixedCluster(Array<Build>(4).fill(previous), workloadSettings);
  const random = new SeededRandom('upgrade');
  const options = { name: 'upgrade', random, log, workloads, otherBuild: previous };
  await using run = new LoadedRun(cluster, options);
  const client = await run.startLoad();
  const operator = new Operator(cluster, client, random);
  await client.admin.quotas.set(`User:${application.user}`, { produceBytesPerSecond: 1e8 });
  for (const topic of backedUpTopics)
    await client.admin.alterTopic(topic, { 'remote.storage.enable': true });
  const settings = await describeSettings(client);
  await operator.crashController();
  await operator.disturb();
  const oldBackup = await takeBackup(cluster, client, previous, 'old-bucket');

  for (const build of [thisBuild, previous, thisBuild]) {
    log(build === previous ? 'rolling back' : 'rolling forward');
    await operator.rollTo(build);
    expect(await client.admin.describeCluster()).toMatchObject({ featureLevel: oldLevel });
  }

  log('finalizing');
  expect(await client.admin.finalizeFeatures()).toMatchObject({ level: newLevel });
  await operator.crashController();
  await operator.expectRefusalToStart(previous);
  await operator.disturb();
  const newBackup = await takeBackup(cluster, client, thisBuild, 'new-bucket');
  expect(await describeSettings(client)).toEqual(settings);

  for (const summary of await run.stopLoad(client)) log(summary);
  await expectRestorable(oldBackup, client);
  await expectRestorable(newBackup, client);
  await run.audit(client);
  expect(summarizeViolations(run.violations)).toEqual([]);
  expect(cluster.nodes.flatMap(({ crashes }) => crashes)).toEqual([]);
});

/** Each method returns once the cluster has recovered. */
class Operator {
  readonly #cluster: ProcessCluster;
  readonly #client: Client;
  readonly #random: SeededRandom;

  constructor(cluster: ProcessCluster, client: Client, random: SeededRandom) {
    this.#cluster = cluster;
    this.#client = client;
    this.#random = random;
  }

  /**
   * Half of the nodes crash, so that each version recovers the other's unclean data. Halfway, a node
   * of each version becomes the active controller, manages some faults, and crashes.
   */
  async rollTo(build: Build): Promise<void> {
    await this.#restart(1, 'SIGTERM', build);
    await this.#restart(2, 'SIGKILL', build);
    for (const node of [1, 4]) {
      await this.#makeController(node);
      await expect(this.#client.admin.finalizeFeatures(newLevel)).rejects.toThrow(
        `only up to level ${oldLevel}`,
      );
      await this.disturb();
      await this.#makeController(node);
      await this.#restart(node, 'SIGKILL');
    }
    await this.#restart(3, 'SIGTERM', build);
    await this.#restart(4, 'SIGKILL', build);
  }

  /** Makes nodes copy replicas and metadata from each other, and take over from each other. */
  async disturb(): Promise<void> {
    const [cluster, client] = [this.#cluster, this.#client];
    for (const fault of ['reassign', 'hang', 'replace-disk']) {
      const random = new SeededRandom(String(this.#random.below(1e9)));
      const options = { cluster, client, random, log, minutes: 0.02, only: [fault] };
      expect((await injectFaults(options)).failure).toBeUndefined();
    }
    await waitUntilHealthy(client);
  }

  async crashController(): Promise<void> {
    const { controller = 1 } = await this.#client.admin.describeCluster();
    await this.#restart(controller, 'SIGKILL');
  }

  /** Afterwards the node starts again with this build. */
  async expectRefusalToStart(build: Build): Promise<void> {
    const node = this.#cluster.node(2);
    await node.kill('SIGTERM');
    useBuild(this.#cluster, node.id, build);
    node.start();
    await expect(node.ready()).rejects.toThrow('UNSUPPORTED_VERSION');
    node.crashes.pop();
    await this.#restart(node.id, 'SIGKILL', thisBuild);
  }

  async #restart(id: number, signal: 'SIGKILL' | 'SIGTERM', build?: Build): Promise<void> {
    log(`${signal}, node ${id}`);
    const node = this.#cluster.node(id);
    await node.kill(signal);
    if (build !== undefined) useBuild(this.#cluster, id, build);
    node.start();
    await node.ready(recoveryTimeoutMs);
    await waitUntilHealthy(this.#client);
  }

  async #makeController(node: number): Promise<void> {
    const { admin } = this.#client;
    await until(
      async () => {
        await admin.transferController(node);
        return admin.describeCluster();
      },
      ({ controller }) => controller === node,
      `node ${node} to become the active controller`,
      recoveryTimeoutMs,
    );
  }
}

/** The users, ACLs and quotas, and the explicit settings of the backed-up topics. */
async function describeSettings(client: Client) {
  const topics = await Promise.all(backedUpTopics.map((name) => client.admin.describeTopic(name)));
  const explicit = topics.map(({ settings }) =>
    settings.filter(({ isDefault }) => !isDefault).map(({ name, value }) => `${name}=${value}`),
  );
  return { ...(await describeAccess(client)), explicit };
}

function log(line: string): void {
  process.stderr.write(`${(performance.now() / 1_000).toFixed(1).padStart(7)} s  ${line}\n`);
}
