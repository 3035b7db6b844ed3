/** Mirrors Apache Kafka over TLS and SCRAM while its ACLs, topics, settings and groups change. */
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import kafkajs from 'kafkajs';
import { expect, it, onTestFinished, type TestContext } from 'vitest';
import type { Client } from '../../../client/index.ts';
import { type Acl, aclKey } from '../../../proto/model/access/acls.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { password, startLoginNode } from '../../broker/security/login/login-node.ts';
import { valuesOf } from '../../client/support/records.ts';
import { acl } from '../../support/acls.ts';
import { runHighwater } from '../../support/backup-commands.ts';
import { startKafka } from '../apache-kafka.ts';
import { Java, skipWithout } from '../toolchains.ts';
import { connectKafka, patiently, startMirror } from './support.ts';

const secret = 'source-secret';
const environment = {
  HIGHWATER_USER: 'root',
  HIGHWATER_PASSWORD: password,
  KAFKA_PASSWORD: secret,
};
const pem = (name: string) => packagePath(`test/proto/rpc/grpc/certificates/${name}.pem`);
const allow = (right: string, principal = 'User:clerk') => acl(right, { principal });
const deny = (right: string, principal = 'User:clerk') =>
  acl(right, { principal, permission: 'deny' });
const mirrorRights = ['read topic *', 'describe-configs topic *', 'describe group *'].map((right) =>
  allow(right, 'User:mirror'),
);

/** The plaintext listener is for the test's own administrator. */
async function startSecureKafka(context: TestContext, directory: string) {
  const [port] = await freePorts(1);
  const [address, keystore] = [`127.0.0.1:${port}`, join(directory, 'keystore.pem')];
  await writeFile(keystore, [await readFile(pem('server.key')), await readFile(pem('server'))]);
  const settings = [
    'listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:SASL_SSL',
    'ssl.keystore.type=PEM',
    `ssl.keystore.location=${keystore}`,
    'sasl.enabled.mechanisms=SCRAM-SHA-512',
    'listener.name.secure.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;',
    'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer',
    'super.users=User:ANONYMOUS',
  ];
  const node = await startKafka(context, await Java.install(), directory, settings, {
    listeners: [`SECURE://${address}`],
    users: { mirror: secret, clerk: secret },
  });
  onTestFinished(async () => node[Symbol.asyncDispose]());
  const kafka = await connectKafka(node.address);
  const clerk = new kafkajs.Kafka({
    brokers: [address],
    logLevel: kafkajs.logLevel.NOTHING,
    connectionTimeout: 30_000,
    ssl: { ca: [await readFile(pem('authority'))] },
    sasl: { mechanism: 'scram-sha-512', username: 'clerk', password: secret },
  }).admin();
  await clerk.connect();
  onTestFinished(() => clerk.disconnect());
  return { ...kafka, address, clerk };
}

/** Administers the source. Each change is in force there when it resolves. */
class Source {
  /** Those that the mirror should copy. */
  readonly acls = new Map<string, Acl>();
  readonly kafka: Awaited<ReturnType<typeof startSecureKafka>>;

  constructor(kafka: Source['kafka']) {
    this.kafka = kafka;
  }

  async add(...acls: Acl[]): Promise<void> {
    await this.kafka.admin.createAcls({ acl: acls.map(toKafkaAcl) });
    for (const each of acls) {
      await this.#untilListed(each, 1);
      if (each.resourceType !== 'cluster' && each.principal.startsWith('User:'))
        this.acls.set(aclKey(each), each);
    }
  }

  async remove(removed: Acl): Promise<void> {
    await this.kafka.admin.deleteAcls({ filters: [toKafkaAcl(removed)] });
    await this.#untilListed(removed, 0);
    this.acls.delete(aclKey(removed));
  }

  async send(topic: string, value: string): Promise<void> {
    await this.kafka.producer.send({ topic, messages: [{ value }] });
  }

  /** Writes a record that the clerk has never been allowed to read. */
  async sendSecret(topic: string): Promise<void> {
    await expect(this.kafka.clerk.fetchTopicMetadata({ topics: [topic] })).rejects.toMatchObject({
      type: 'TOPIC_AUTHORIZATION_FAILED',
    });
    await this.send(topic, 'secret');
  }

  async #untilListed(listed: Acl, count: number): Promise<void> {
    const find = async () => (await this.kafka.admin.describeAcls(toKafkaAcl(listed))).resources;
    await expect.poll(find, { ...patiently, interval: 10 }).toHaveLength(count);
  }
}

function toKafkaAcl({ principal, host, resourceName, ...rule }: Acl): kafkajs.AclEntry {
  const valueIn = <Values>(values: Values, name: string) =>
    values[name.toUpperCase().replace('-', '_') as keyof Values];
  return {
    principal,
    host,
    resourceName,
    resourceType: valueIn(kafkajs.AclResourceTypes, rule.resourceType),
    resourcePatternType: valueIn(kafkajs.ResourcePatternTypes, rule.patternType),
    operation: valueIn(kafkajs.AclOperationTypes, rule.operation),
    permissionType: valueIn(kafkajs.AclPermissionTypes, rule.permission),
  };
}

function read(client: Client, topic: string): Promise<string[]> {
  return valuesOf(client.reader({ topic, from: 'earliest', follow: false }));
}

/** Reads every topic and the group "payroll" as the clerk, again and again. Resolves to all that it saw. */
async function probe(root: Client, clerk: Client, signal: AbortSignal) {
  const seen = new Set<string>();
  let refusals = 0;
  const refused = (caught: unknown): [] => {
    if (/^(PERMISSION_DENIED|UNKNOWN_TOPIC)$/.test(HighwaterError.from(caught).code)) refusals++;
    return [];
  };
  while (!signal.aborted) {
    const reads = (await root.admin.listTopics()).map(async ({ name }) => {
      for (const value of await read(clerk, name).catch(refused)) seen.add(value);
    });
    const group = clerk.groups.describe('payroll').then(() => seen.add('payroll'), refused);
    await Promise.all([...reads, group, setTimeout(20)]);
  }
  return { seen, refusals };
}

async function setUp(context: TestContext) {
  skipWithout(context, 'java', 'mvn');
  const directory = await mkdtemp(join(tmpdir(), 'highwater-mirror-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const source = new Source(await startSecureKafka(context, directory));
  await source.add(...mirrorRights, allow('describe cluster', 'User:mirror'));
  await source.add(
    allow('read topic shop.*'),
    allow('read group *', 'User:*'),
    deny('all group payroll'),
  );
  const target = await startLoginNode();
  onTestFinished(() => target.stop());
  await target.root.admin.users.set('clerk', { password });
  const clerk = await target.connect({ user: 'clerk', password });
  onTestFinished(() => clerk.close());
  const from = `--from ${source.kafka.address} --from-tls --from-tls-ca ${pem('authority')} --from-user mirror`;
  const start = () =>
    startMirror(`${from} --topics shop.*,pay.* --acls`, target.address, environment);
  const scene = {
    source,
    root: target.root,
    clerk,
    mirror: start(),
    restartMirror(): void {
      scene.mirror = start();
    },
    promote: (topics: string) =>
      runHighwater(
        `mirror promote ${from} --topics ${topics} --settle 1s -b ${target.address}`,
        environment,
      ),
    untilRead: (client: Client, topic: string, value: string) =>
      expect.poll(() => read(client, topic), patiently).toContain(value),
  };
  return scene;
}

type Scene = Awaited<ReturnType<typeof setUp>>;

/** Hides a secret in each of the ways that a slower copy of the ACLs would reveal. */
async function changeAcls(scene: Scene, round: number): Promise<void> {
  const { source, root, clerk, untilRead } = scene;
  const [wages, closed, pay] = [`shop.wages${round}`, `shop.closed${round}`, `pay${round}.`];
  const prefix = allow(`read topic ${pay}*`);
  await source.add(prefix, deny(`all topic ${wages}`));
  for (const topic of [wages, closed, `${pay}open`]) await source.kafka.createTopic(topic);
  await source.sendSecret(wages);
  for (const topic of [closed, `${pay}open`]) await source.send(topic, 'public');
  for (const topic of [closed, `${pay}open`]) await untilRead(clerk, topic, 'public');
  await source.add(deny(`all topic ${closed}`));
  await source.sendSecret(closed);
  for (const topic of [wages, closed]) await untilRead(root, topic, 'secret');
  scene.mirror.child.kill('SIGKILL');
  await source.remove(prefix);
  await source.kafka.createTopic(`${pay}late`);
  await source.sendSecret(`${pay}late`);
  scene.restartMirror();
  await untilRead(root, `${pay}late`, 'secret');
}

async function expectUncopiedDenialToHoldRecords(scene: Scene): Promise<void> {
  const { source, root } = scene;
  const interns = deny('read topic shop.orders', 'Group:interns');
  await source.add(interns);
  await source.send('shop.orders', 'held');
  await expect.poll(() => scene.mirror.output, patiently).toMatch(/Problem: .*Group:interns/);
  expect(await read(root, 'shop.orders')).not.toContain('held');
  await source.remove(interns);
  await scene.untilRead(root, 'shop.orders', 'held');
}

/** Only the promotion can copy these changes. */
async function changeWithoutMirror({ source, mirror }: Scene): Promise<void> {
  const { admin } = source.kafka;
  mirror.child.kill('SIGKILL');
  await admin.deleteGroups(['retired']);
  await source.add(deny('write topic shop.orders'), allow('write topic shop.*', 'User:till'));
  const configEntries = [{ name: 'retention.ms', value: '123456789' }];
  const resources = [
    { type: kafkajs.ConfigResourceTypes.TOPIC, name: 'shop.orders', configEntries },
  ];
  await admin.alterConfigs({ resources, validateOnly: false });
}

async function migrate(scene: Scene): Promise<void> {
  const { source, root, promote } = scene;
  const groups = async () => (await root.groups.list()).map(({ group }) => group).sort();
  await source.kafka.createTopic('shop.orders');
  await source.send('shop.orders', 'public');
  const partitions = [{ partition: 0, offset: '1' }];
  for (const groupId of ['billing', 'payroll', 'retired'])
    await source.kafka.admin.setOffsets({ groupId, topic: 'shop.orders', partitions });
  for (let round = 0; round < 3; round++) await changeAcls(scene, round);
  await expectUncopiedDenialToHoldRecords(scene);
  await expect.poll(groups, patiently).toEqual(['billing', 'payroll', 'retired']);
  await changeWithoutMirror(scene);

  const interns = deny('read topic shop.*', 'Group:interns');
  await source.add(interns, allow('read topic pay*', 'Group:auditors'));
  expect(await promote('shop.*')).toEqual(
    exit(1, /Problem: .*Group:interns.*"retired" has lost the offsets/s),
  );
  await source.remove(interns);
  expect(await promote('shop.*')).toEqual(exit(0, /Promoted 7 topics/));
  expect(await promote('pay.*')).toEqual(exit(6, /Left out: .*Group:auditors/));
  expect(await groups()).toEqual(['billing', 'payroll']);
  expect((await root.admin.describeTopic('shop.orders')).config['retention.ms']).toBe(123_456_789);
}

function exit(code: number, output: RegExp) {
  return { code, output: expect.stringMatching(output) as unknown };
}

it('a mirror over TLS and SCRAM never lets a user read what Apache Kafka has always denied to it', async (context) => {
  const scene = await setUp(context);
  const { source, root, clerk } = scene;
  context.onTestFailed(() => void process.stderr.write(scene.mirror.output));
  const own = await root.admin.acls.list();
  const isOver = new AbortController();
  const [{ seen, refusals }] = await Promise.all([
    probe(root, clerk, isOver.signal),
    migrate(scene).finally(() => isOver.abort()),
  ]);
  expect([...seen].sort()).toEqual(['held', 'public']);
  expect(refusals).toBeGreaterThan(100);
  expect((await root.admin.acls.list()).map(aclKey).sort()).toEqual(
    [...own.map(aclKey), ...source.acls.keys()].sort(),
  );
});
