import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { createAccessControl } from '../../../../broker/security/access-setup.ts';
import { authenticationPolicy } from '../../../../broker/security/login/policy.ts';
import { firstSaslStep } from '../../../../broker/security/login/sasl-mechanisms.ts';
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import { fetchApi } from '../../../../proto/kafka/messages/records.ts';
import { alterUserScramCredentialsApi } from '../../../../proto/kafka/messages/security.ts';
import { emptyImage } from '../../../../proto/metadata/image.ts';
import { formatBasicCredentials } from '../../../../proto/security/authorization-header.ts';
import { freePorts } from '../../../../tools/testing/free-ports.ts';
import { acl } from '../../../support/acls.ts';
import type { KafkaTestClient } from '../../../support/kafka-client.ts';
import { singleNodeConfig, startSingleNode } from '../../main/single-node.ts';
import { IdentityProvider } from './identity-provider.ts';
import {
  isServed,
  type LoginNode,
  password,
  signInPlain,
  startLoginNode,
  startSasl,
} from './login-node.ts';

const issuer = 'https://issuer.example';
const [port = 0] = await freePorts(1);
let provider: IdentityProvider;
let node: LoginNode;

/** Starts the provider with a new key and none of its old ones. */
async function startProvider(): Promise<void> {
  provider = new IdentityProvider();
  await provider.addKey();
  await provider.start(port);
}

function issue(claims: object = {}, expiresIn = 600): Promise<string> {
  const iat = Math.floor(Date.now() / 1_000);
  const times = { iat, nbf: iat - 10, exp: iat + expiresIn };
  return provider.sign({ ...times, iss: issuer, aud: 'highwater', sub: 'shop', ...claims });
}

const signIn = (kafka: KafkaTestClient, token: string) =>
  startSasl(kafka, 'OAUTHBEARER', `n,,\u0001auth=Bearer ${token}\u0001\u0001`);
const statusOf = async (token: string) =>
  (await node.fetch('/api/session', `Bearer ${token}`)).status;
const lastFailedLogin = () =>
  node.logLines.findLast(({ event }) => event === 'audit-login-failed')?.fields;
const ended = (feed: Response) => feed.text().catch(() => undefined);

beforeAll(async () => {
  await startProvider();
  node = await startLoginNode({
    'oidc-issuer': issuer,
    'oidc-audience': 'highwater',
    'oidc-jwks-url': `http://127.0.0.1:${port}/jwks`,
  });
  return () => Promise.all([node.stop(), provider.stop()]);
});

afterEach(async () => {
  const basic = formatBasicCredentials({ user: 'root', password });
  const output =
    JSON.stringify(node.logLines) + (await (await node.fetch('/metrics', basic)).text());
  for (const secret of ['sécret', 'eyJ', basic.slice(6)]) expect(output).not.toContain(secret);
});

describe('passwords', () => {
  it.each(['root', 'sécret-in-the-wrong-field'])(
    'give the same error for a wrong password of %s',
    async (user) => {
      await expect(node.connect({ user, password: 'wrong-sécret' })).rejects.toThrow(
        'invalid user name or password',
      );
      expect(lastFailedLogin()).toMatchObject({ code: 'UNAUTHENTICATED' });
    },
  );

  it('cannot be stored for the super-user, whose password comes from the environment', async () => {
    await expect(node.root.admin.users.set('root', { password: 'another one' })).rejects.toThrow(
      'HIGHWATER_SUPER_USER_PASSWORD',
    );
  });

  it.each(['deleted', 'given a new one'])(
    'stop working in open sessions when the user is %s',
    async (change) => {
      const { users } = node.root.admin;
      await users.set('anna', { password });
      const basic = formatBasicCredentials({ user: 'anna', password });
      using kafka = await node.connectKafka();
      await signInPlain(kafka, 'anna');
      const feed = ended(await node.fetch('/api/live', basic));
      expect((await node.fetch('/api/groups', basic)).status).toBe(200);
      await (change === 'deleted'
        ? users.delete('anna')
        : users.set('anna', { password: 'another one' }));
      await feed;
      expect(await isServed(kafka)).toBe(false);
      await expect(node.connect({ user: 'anna', password })).rejects.toMatchObject({
        code: 'UNAUTHENTICATED',
      });
    },
  );

  it.each(['deleted', 'given a new one'])(
    'stop working in a waiting fetch when the user is %s',
    async (change) => {
      const { users, quotas } = node.root.admin;
      await users.set('berta', { password });
      using kafka = await node.connectKafka();
      await signInPlain(kafka, 'berta');
      // It would wait for a megabyte, and collect what is written meanwhile.
      const topics = [{ topic: 'orders', partitions: [{ partitionMaxBytes: 2 ** 20 }] }];
      const response = kafka.send(fetchApi, 4, { maxWaitMs: 60_000, minBytes: 2 ** 20, topics });
      await expect
        .poll(async () => (await quotas.usage(1)).state)
        .toContainEqual(expect.objectContaining({ principal: 'User:berta', kind: 'sessions' }));
      await (change === 'deleted'
        ? users.delete('berta')
        : users.set('berta', { password: 'another one' }));
      await using producer = node.root.producer();
      await producer.send({ topic: 'orders', value: 'secret' });
      expect((await response).responses[0]?.partitions).toMatchObject([
        { errorCode: kafkaErrors.OFFSET_NOT_AVAILABLE },
      ]);
    },
  );

  it('can be changed by their own user, who gets the response', async () => {
    const { users, acls } = node.root.admin;
    await acls.alter({ add: [acl('alter cluster', { principal: 'User:carla' })] });
    await users.set('carla', { password });
    using kafka = await node.connectKafka();
    await signInPlain(kafka, 'carla');
    const deletions = [1, 2].map((mechanism) => ({ name: 'carla', mechanism }));
    const { results } = await kafka.send(alterUserScramCredentialsApi, 0, { deletions });
    expect(results).toMatchObject([{ errorCode: 0 }]);
    await users.set('carla', { password });
    await using client = await node.connect({ user: 'carla', password });
    await client.admin.users.set('carla', { password: 'another one' });
  });

  it('stop working in the live feed of a controller-only node', { tags: 'slow' }, async () => {
    const folder = mkdtempSync(join(tmpdir(), 'highwater-controller-'));
    const [port] = await freePorts(1);
    const quorum = `1@127.0.0.1:${port}`;
    const controller = await startSingleNode(folder, {
      roles: 'controller',
      quorum,
      'peer-listen': `127.0.0.1:${port}`,
      'super-user': 'root',
      'super-user-password': password,
      'session-ms': '60000',
    });
    const broker = await startLoginNode({ roles: 'broker', 'node-id': '2', quorum });
    onTestFinished(async () => {
      await broker.stop();
      await controller.kill();
      rmSync(folder, { recursive: true });
    });
    await broker.root.admin.users.set('anna', { password });
    const authorization = formatBasicCredentials({ user: 'anna', password });
    const feed = await fetch(`http://${controller.addresses.http}/api/live`, {
      headers: { authorization },
    });
    await broker.root.admin.users.delete('anna');
    await expect(feed.text()).rejects.toThrow('terminated');
  });

  describe('on a node without TLS or metadata', () => {
    const setUp = (settings = {}) => {
      const config = singleNodeConfig('data', {
        'super-user': 'root',
        'super-user-password': password,
        ...settings,
      });
      const access = createAccessControl(config, node.runtime, {
        image: () => emptyImage,
        clusterId: () => 'cluster',
      });
      return { config, access };
    };
    const signInFrom = async (connection: string, user: string, settings = {}) => {
      const { config, access } = setUp(settings);
      const headers = { authorization: formatBasicCredentials({ user, password }) };
      return access.signIn(
        { headers, certificateSubject: undefined },
        connection,
        authenticationPolicy(config, false),
      );
    };

    it('are refused from another machine unless allowed', async () => {
      await expect(signInFrom('10.0.0.1:1', 'root')).rejects.toThrow('without TLS');
      expect(await signInFrom('[::ffff:127.0.0.1]:1', 'root')).toMatchObject({ isSuperUser: true });
      expect(
        await signInFrom('10.0.0.1:1', 'root', { 'allow-plaintext-passwords': 'true' }),
      ).toMatchObject({ isSuperUser: true });
    });

    it('of ordinary users fail with a retriable error, which the audit log names', async () => {
      await expect(signInFrom('127.0.0.1:1', 'anna')).rejects.toMatchObject({ retriable: true });
      expect(lastFailedLogin()).toMatchObject({ code: 'CONNECTION_LOST' });
    });

    it.each(['anna', 'root'])('are not hashed in vain by the SCRAM client of %s', async (user) => {
      const { logins } = setUp().access;
      const challenge = logins && firstSaslStep('SCRAM-SHA-256', logins, '127.0.0.1');
      await expect(challenge?.(`n,,n=${user},r=nonce`)).rejects.toMatchObject({ retriable: true });
    });
  });
});

describe('OIDC tokens', () => {
  const withAlgorithm = async (alg: string, signature: string) =>
    `${Buffer.from(JSON.stringify({ alg })).toString('base64url')}.${(await issue()).split('.')[1]}.${signature}`;

  it.each([
    ['have expired', () => issue({}, -1)],
    ['never expire', () => issue({ exp: undefined })],
    ['are not valid yet', () => issue({ nbf: 2 ** 33 })],
    ['have another issuer', () => issue({ iss: 'https://other.example' })],
    ['have another audience', () => issue({ aud: 'other' })],
    ['name nobody', () => issue({ sub: '' })],
    ['are unsigned', () => withAlgorithm('none', '')],
    ['use a shared secret', () => withAlgorithm('HS256', 'AAAA')],
    ['have a forged signature', () => withAlgorithm('ES256', 'A'.repeat(86))],
  ])('are refused everywhere if they %s', async (_problem, create) => {
    const token = await create();
    using kafka = await node.connectKafka();
    expect((await signIn(kafka, token)).errorCode).toBe(58);
    expect(await statusOf(token)).toBe(401);
    await expect(node.connect({ token })).rejects.toThrow('invalid token');
  });

  it('never make their holder the super-user', async () => {
    await using client = await node.connect({ token: await issue({ sub: 'root' }) });
    await expect(client.admin.createTopic({ name: 'other' })).rejects.toMatchObject({
      code: 'PERMISSION_DENIED',
    });
  });

  it('end their sessions at expiry, unless the client renews them', { tags: 'slow' }, async () => {
    const token = await issue({}, 4);
    const unused = [token];
    let isProviderUp = false;
    await using client = await node.connect({
      token: () => unused.pop() ?? (isProviderUp ? issue() : Promise.reject(new Error('down'))),
    });
    const producer = client.producer();
    using stale = await node.connectKafka();
    using renewing = await node.connectKafka();
    await Promise.all([
      signIn(stale, token),
      signIn(renewing, token),
      producer.send({ topic: 'orders', value: 'before' }),
    ]);
    await ended(await node.fetch('/api/live', `Bearer ${token}`));
    await expect.poll(() => isServed(stale)).toBe(false);
    await signIn(renewing, await issue());
    expect(await isServed(renewing)).toBe(true);
    const sent = producer.send({ topic: 'orders', value: 'after' });
    isProviderUp = true;
    await sent;
  });

  it('stop working when the provider replaces their key but keeps its ID', {
    tags: 'slow',
  }, async () => {
    await provider.addKey('reused');
    const token = await issue();
    expect(await statusOf(token)).toBe(200);
    await provider.addKey('reused');
    node.runtime.reload();
    await expect.poll(() => statusOf(token)).toBe(401);
  });

  it('follow key rotation, and outlast an outage of the provider', { tags: 'slow' }, async () => {
    await provider.addKey();
    using kafka = await node.connectKafka();
    expect((await signIn(kafka, await issue())).errorCode).toBe(0);

    const ofKnownKey = await issue({ sub: 'other' });
    await provider.addKey();
    const ofUnknownKey = await issue();
    await provider.stop();
    using retrying = await node.connectKafka();
    await expect(signIn(retrying, ofUnknownKey)).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
    using duringOutage = await node.connectKafka();
    expect((await signIn(duringOutage, ofKnownKey)).errorCode).toBe(0);
    const feed = ended(await node.fetch('/api/live', `Bearer ${ofKnownKey}`));

    await startProvider();
    node.runtime.reload();
    await feed;
    expect(await isServed(kafka)).toBe(false);
    expect(await statusOf(await issue())).toBe(200);
  });
});
