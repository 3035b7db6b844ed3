/** Runs Kafka's Java programs over SASL_SSL, with the properties in "Secure a cluster". */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { connect } from '../../client/index.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { ProcessCluster } from '../../tools/testing/process-cluster.ts';
import { Java, skipWithout } from './toolchains.ts';

const pemPath = (name: string) => packagePath(`test/proto/link/node/certificates/${name}`);
const password = 'test-secret';

it('AclCommand grants rights that Java clients use while they re-authenticate', {
  timeout: 600_000,
}, async (context) => {
  skipWithout(context, 'java', 'mvn');
  const java = await Java.install();
  const cluster = await ProcessCluster.start({
    nodes: 1,
    settings: {
      'super-user': 'admin',
      'tls-cert': pemPath('node.pem'),
      'tls-key': pemPath('node.key'),
      'sasl-session-ms': '2000',
    },
    environment: { ...process.env, HIGHWATER_SUPER_USER_PASSWORD: password },
  });
  context.onTestFinished(() => cluster.stop());
  const { brokers, directory } = cluster;
  await using client = await connect({
    brokers,
    tls: { ca: await readFile(pemPath('authority.pem')) },
    user: 'admin',
    password,
  });
  await client.admin.createTopic({ name: 'orders', partitions: 1 });
  await client.admin.users.set('shop', { password });
  const guide = await readFile(packagePath('docs/operations/secure-a-cluster.md'), 'utf8');
  const [, properties = ''] = /```properties\n(.*?)```/s.exec(guide) ?? [];
  const run = async (user: string, tool: string, args: string): Promise<string> => {
    const file = join(directory, `${user}.properties`);
    await writeFile(
      file,
      properties
        .replace('ca.pem', pemPath('authority.pem'))
        .replace('"shop"', `"${user}"`)
        .replace('PASSWORD', password),
    );
    return java.run(
      `org.apache.kafka.tools.${tool}`,
      '--bootstrap-server',
      brokers.join(),
      '--command-config',
      file,
      ...args.split(' '),
    );
  };

  const rights = '--allow-principal User:shop --producer --consumer --topic orders --group shop';
  await run('admin', 'AclCommand', `--add ${rights}`);
  expect(await run('admin', 'AclCommand', '--list')).toContain(
    'principal=User:shop, host=*, operation=WRITE',
  );
  const metrics = await run(
    'shop',
    'ProducerPerformance',
    '--topic orders --num-records 50 --record-size 10 --throughput 8 --print-metrics',
  );
  expect(metrics).toMatch(/successful-reauthentication-total.*: [1-9]/);
  const records = await run(
    'shop',
    'consumer.ConsoleConsumer',
    '--topic orders --group shop --from-beginning --max-messages 50 --timeout-ms 60000',
  );
  expect(records.match(/^[A-Z]{10}$/gm)).toHaveLength(50);
  await run('admin', 'AclCommand', `--remove --force ${rights}`);
  expect(await client.admin.acls.list()).toEqual([]);
});
