/** One real node whose default listener uses TLS, and whose named listeners each differ from it. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { RunningNode } from '../../../broker/main/node.ts';
import { type ConnectOptions, connect } from '../../../client/index.ts';
import { describeClusterApi } from '../../../proto/kafka/messages/admin.ts';
import { findCoordinatorApi } from '../../../proto/kafka/messages/groups.ts';
import { metadataApi } from '../../../proto/kafka/messages/records.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { acl } from '../../support/acls.ts';
import { KafkaTestClient } from '../../support/kafka-client.ts';
import { startSingleNode } from '../main/single-node.ts';
import { isServed, password, signInPlain } from '../security/login/login-node.ts';

const pemPath = (name: string) =>
  join(import.meta.dirname, '../../proto/link/node/certificates', name);
const pem = (name: string) => readFileSync(pemPath(name));
const ca = pem('authority.pem');
const superUser = { user: 'root', password };
const data = await scratch();
let node: RunningNode;

const portOf = (listener: string) => node.listeners.find(({ name }) => name === listener)?.port;
const addressOf = (listener: string) => `127.0.0.1:${portOf(listener)}`;
const open = (listener: string, options: Partial<ConnectOptions> = {}) =>
  connect({ brokers: [addressOf(listener)], logger: false, ...options });

beforeAll(async () => {
  node = await startSingleNode(data.root, {
    'tls-cert': pemPath('node.pem'),
    'tls-key': pemPath('node.key'),
    'tls-ca': pemPath('authority.pem'),
    'tls-client-auth': 'none',
    'super-user': 'root',
    'super-user-password': password,
    'session-ms': '60000',
    listeners: 'plain@127.0.0.1:0,public@127.0.0.1:0,mutual@127.0.0.1:0',
    'listener-security': 'plain=plaintext,public=plaintext+anonymous,mutual=mtls',
  });
  await using hw = await connect({
    brokers: [node.addresses.grpc],
    tls: { ca },
    ...superUser,
  });
  for (const name of ['news', 'wages']) await hw.admin.createTopic({ name, partitions: 1 });
  await hw.admin.acls.alter({ add: [acl('all topic news', { principal: 'User:ANONYMOUS' })] });
});

afterAll(async () => {
  await node.kill();
  await data.dispose();
});

describe('named listeners', () => {
  it("keep Highwater's client on its listener for records, transactions and locks", async () => {
    await using hw = await open('plain', superUser);
    await hw.producer().transaction((tx) => tx.send({ topic: 'wages', value: 'paid' }));
    await using lock = await hw.lock('payroll');
    expect(lock.token).toBeGreaterThan(0n);
    expect((await hw.admin.describeCluster()).brokers).toMatchObject([
      { address: addressOf('plain') },
    ]);
  });

  it("give a Kafka client its listener's addresses for brokers and coordinators", async () => {
    using kafka = await KafkaTestClient.connect(addressOf('plain'));
    await signInPlain(kafka, 'root');
    const expected = [{ port: portOf('plain') }];
    expect((await kafka.send(metadataApi, 12, { topics: [] })).brokers).toMatchObject(expected);
    expect((await kafka.send(describeClusterApi, 0, {})).brokers).toMatchObject(expected);
    await expect
      .poll(() => kafka.send(findCoordinatorApi, 4, { keyType: 0, coordinatorKeys: ['billing'] }))
      .toMatchObject({ coordinators: expected });
  });

  it('admit clients without credentials only where allowed', async () => {
    await expect(open('plain')).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
    using kafka = await KafkaTestClient.connect(addressOf('plain'));
    expect(await isServed(kafka)).toBe(false);
  });

  it('give anonymous clients only the rights of User:ANONYMOUS', async () => {
    await using hw = await open('public');
    await hw.producer().send({ topic: 'news', value: 'hello' });
    await expect(hw.admin.deleteTopic('wages')).rejects.toMatchObject({
      code: 'PERMISSION_DENIED',
    });
    using kafka = await KafkaTestClient.connect(addressOf('public'));
    expect((await kafka.send(metadataApi, 12, { topics: null })).topics).toMatchObject([
      { name: 'news' },
    ]);
  });

  it('do not treat wrong credentials as anonymous', async () => {
    await expect(open('public', { token: 'wrong' })).rejects.toMatchObject({
      code: 'UNAUTHENTICATED',
    });
  });

  it('require a client certificate with mtls', async () => {
    const tls = { ca, cert: pem('node.pem'), key: pem('node.key') };
    await using hw = await open('mutual', { tls, ...superUser });
    await hw.producer().send({ topic: 'wages', value: 'paid' });
    const signIn = KafkaTestClient.connect(addressOf('mutual'), { ca }).then((kafka) =>
      signInPlain(kafka, 'root'),
    );
    await expect(signIn).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
  });
});
