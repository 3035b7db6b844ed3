import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { readReplica } from '../../broker/testing/cluster-view.ts';
import type { ProcessNode } from '../../broker/testing/process-node.ts';
import { connect } from '../../client/index.ts';
import {
  createPartitionsApi,
  incrementalAlterConfigsApi,
  updateFeaturesApi,
} from '../../proto/kafka/messages/admin.ts';
import { leaderRateSetting } from '../../proto/model/broker-settings.ts';
import { maxInt64 } from '../../proto/model/setting.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { KafkaTestClient } from '../support/kafka-client.ts';
import { createNode, topic, unpackDirectory } from './capture-node.ts';
import { expectLosslessRestarts } from './rolling-restart.ts';

/** Starts the captured level-1 node, and a new broker that joins it. */
async function startLevelOneCluster(): Promise<[ProcessNode, ProcessNode]> {
  const scratch = await mkdtemp(join(tmpdir(), 'highwater-upgrade-'));
  await unpackDirectory(packagePath('test/golden/level-1/node'), join(scratch, '1'));
  const first = await createNode(join(scratch, '1'));
  const second = await createNode(join(scratch, '2'), first);
  onTestFinished(async () => {
    await Promise.all([first.close('SIGKILL'), second.close('SIGKILL')]);
    await rm(scratch, { recursive: true, force: true });
  });
  first.start();
  second.start();
  await Promise.all([first.ready(), second.ready()]);
  return [first, second];
}

it('keeps a level-1 cluster at level 1 through a rolling restart, until level 2 is finalized', async () => {
  const [first, second] = await startLevelOneCluster();
  await using client = await connect({ brokers: [first.grpc, second.grpc] });
  const captured = await readReplica(client, { topic, partition: 0 });
  await client.admin.reassignPartition({ topic, partition: 1 }, [1, 2]);
  await expectLosslessRestarts(client, { topic, partition: 1 }, [first, second]);

  using kafka = await KafkaTestClient.connect(second.grpc);
  const finalize = (validateOnly: boolean) =>
    kafka.send(updateFeaturesApi, 2, {
      featureUpdates: [{ feature: 'highwater.version', maxVersionLevel: 2 }],
      validateOnly,
    });
  const alter = async (resourceType: number, resourceName: string, name: string, value: string) => {
    const { responses } = await kafka.send(incrementalAlterConfigsApi, 1, {
      resources: [{ resourceType, resourceName, configs: [{ name, value }] }],
    });
    return responses[0]?.errorMessage;
  };
  const tryLevelTwo = async () => [
    await alter(2, topic, 'message.timestamp.type', 'LogAppendTime'),
    await alter(2, topic, 'retention.ms', maxInt64),
    await alter(4, '1', leaderRateSetting, '1000000'),
    (
      await kafka.send(createPartitionsApi, 3, {
        topics: [{ name: topic, count: 3 }],
        validateOnly: true,
      })
    ).results[0]?.errorMessage,
  ];
  expect(await finalize(true)).toMatchObject({ errorCode: 0 });
  for (const message of await tryLevelTwo())
    expect(message).toContain('run "highwater cluster features finalize"');

  expect(await finalize(false)).toMatchObject({ errorCode: 0 });
  expect(await tryLevelTwo()).toEqual([null, null, null, null]);
  expect(await readReplica(client, { topic, partition: 0 })).toEqual(captured);
});
