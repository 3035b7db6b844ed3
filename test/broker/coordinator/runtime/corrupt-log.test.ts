import { mkdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../../client/index.ts';
import { groupsTopic, groupsTopicPartitions } from '../../../../proto/metadata/topic-name.ts';
import { internalPartition } from '../../../../proto/records/internal-partition.ts';
import { until } from '../../../../tools/testing/cluster-view.ts';
import { scratch } from '../../../proto/runtime/node/scratch.ts';
import { runHighwater } from '../../../support/backup-commands.ts';
import { startSingleNode } from '../../main/single-node.ts';

async function start(data: string) {
  const node = await startSingleNode(data);
  const hw = await connect({ brokers: [node.addresses.grpc], logger: false });
  return {
    hw,
    run: (line: string) => runHighwater(line, { HIGHWATER_BROKERS: node.addresses.grpc }),
    commit: () => hw.groups.reset('billing', { topic: 'orders', to: 'latest' }),
    [Symbol.asyncDispose]: () => hw.close().then(() => node.stop()),
  };
}

it("health reports a corrupt file in a coordinator's only replica, and its last resort works", {
  tags: 'slow',
}, async () => {
  const { root, dispose } = await scratch();
  onTestFinished(dispose);
  const partition = internalPartition('billing', groupsTopicPartitions);
  let log: string;
  {
    await using node = await start(root);
    await node.hw.admin.createTopic({ name: 'orders', partitions: 1 });
    await node.commit();
    log = `${(await node.hw.admin.describeTopic(groupsTopic)).topicId}-${partition}`;
  }
  const segment = join(root, 'logs', log, `${'0'.repeat(20)}.log`);
  await writeFile(segment, (await readFile(segment)).fill(0xff, 70, 80));
  {
    await using node = await start(root);
    await until(
      () => node.run('cluster health'),
      ({ code, output }) => code === 5 && output.includes(`move logs/${log} to quarantine/`),
      'health names the corrupt log',
    );
    const repair = await node.run(`cluster repair-coordinator ${groupsTopic}/${partition}`);
    expect(repair).toMatchObject({
      code: 4,
      output: expect.stringContaining('highwater group reset') as string,
    });
  }
  await mkdir(join(root, 'quarantine'), { recursive: true });
  await rename(join(root, 'logs', log), join(root, 'quarantine', `${log}-damaged`));
  await using node = await start(root);
  expect(await node.run(`cluster elect ${groupsTopic}/${partition} --unclean`)).toMatchObject({
    code: 0,
  });
  await node.commit();
  expect(await node.run('cluster health --wait')).toMatchObject({ code: 0 });
});
