import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../client/index.ts';
import { updateFeaturesApi } from '../../../proto/kafka/messages/admin.ts';
import { waitForLeader } from '../../../tools/testing/cluster-view.ts';
import { readFinalLog } from '../../faults/chaos/workloads/optional-workload.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { thisBuild } from '../../support/builds.ts';
import { KafkaTestClient } from '../../support/kafka-client.ts';
import { startDev } from '../browser/dev-process.ts';
import { startArguments } from '../browser/follow-readme.ts';
import { clientTls, tlsSettings } from '../endurance/tls.ts';
import {
  newLevel,
  oldLevel,
  requirePreviousVersion,
  startCommand,
  startMixedCluster,
  useBuild,
} from './mixed-cluster.ts';

const topic = 'orders';

it('replicates between both versions, and serves both clients, over mutual TLS', async (context) => {
  const previous = requirePreviousVersion(context);
  const cluster = await startMixedCluster([previous, thisBuild, previous], () => tlsSettings);
  onTestFinished(() => cluster.stop());
  const options = { brokers: cluster.brokers, tls: clientTls };
  await using client = await connect(options);
  await using oldClient = await previous.library.connect(options);
  await client.admin.createTopic({ name: topic, partitions: 3, replicationFactor: 3 });
  for (const partition of [0, 1, 2]) {
    for (const writer of [client, oldClient])
      await writer.producer().send({ topic, partition, value: 'order' });
    await waitForLeader(client, { topic, partition }, 3);
  }
  for (const reader of [client, oldClient])
    expect(await readFinalLog(reader, topic)).toHaveLength(6);
});

it.for([1, 3])(
  'forms a cluster at the old level while voter %i runs the previous version',
  async (outdated, context) => {
    const previous = requirePreviousVersion(context);
    const builds = [1, 2, 3].map((node) => (node === outdated ? previous : thisBuild));
    const cluster = await startMixedCluster(builds, () => ({}));
    onTestFinished(() => cluster.stop());
    for (const broker of cluster.brokers) {
      await using client = await connect({ brokers: [broker] });
      expect(await client.admin.describeCluster()).toMatchObject({ featureLevel: oldLevel });
    }

    expect(await startCommand(thisBuild, cluster, 'cluster features').succeeded()).toContain(
      'run "highwater cluster features finalize"',
    );

    const node = cluster.node(outdated);
    await node.kill('SIGTERM');
    useBuild(cluster, outdated, thisBuild);
    node.start();
    await node.ready();
    using kafka = await KafkaTestClient.connect(cluster.node(2).grpc);
    const featureUpdates = [{ feature: 'highwater.version', maxVersionLevel: newLevel }];
    await expect
      .poll(() => kafka.send(updateFeaturesApi, 2, { featureUpdates, validateOnly: true }))
      .toMatchObject({ errorCode: 0 });
    await using client = await connect({ brokers: cluster.brokers });
    // This would be a downgrade, and fail, if the validation had raised the level.
    await client.admin.finalizeFeatures(oldLevel);
    expect(await client.admin.finalizeFeatures()).toMatchObject({ level: newLevel });
  },
);

it('continues with the data that "npm start" of the previous version left', async (context) => {
  const previous = requirePreviousVersion(context);
  const { root, dispose } = await scratch();
  onTestFinished(dispose);
  for (const [index, build] of [previous, thisBuild].entries()) {
    const dev = await startDev(root, startArguments(), build.command);
    try {
      await using client = await build.library.connect({ brokers: dev.brokers });
      await client.admin.createTopic({ name: topic, partitions: 1, ifNotExists: true });
      await client.producer().send({ topic, value: 'order' });
      expect(await readFinalLog(client, topic)).toHaveLength(index + 1);
      expect((await fetch(dev.consoleUrl)).status).toBe(200);
    } finally {
      expect(await dev.interrupt()).toBe(0);
    }
  }
});
