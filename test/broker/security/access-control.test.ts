import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { createNodeConfig } from '../../../broker/config/node-settings.ts';
import { createNodeRuntime } from '../../../broker/main/disk-runtime.ts';
import { type RunningNode, startNode } from '../../../broker/main/node.ts';
import { type ProcessRuntime } from '../../../broker/main/node-runtime.ts';
import { AccessControl } from '../../../broker/security/access-control.ts';
import { createAuthenticator } from '../../../broker/security/access-setup.ts';
import { AuditLog } from '../../../broker/security/audit-log.ts';
import { isSharedWithClients } from '../../../broker/security/certificate-check.ts';
import { listenerPolicies } from '../../../broker/security/login/policy.ts';
import { tokenAuthenticator } from '../../../broker/security/token-authenticator.ts';
import { connect } from '../../../client/connect.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { emptyImage } from '../../../proto/metadata/image.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { startConsole } from '../../../tools/console/server/start-console.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';
import { endOf, RawClient } from '../../proto/rpc/grpc/raw-client.ts';
import { singleNodeConfig } from '../main/single-node.ts';

/** Creates an authenticator. Returns its log events and a call that presents no credentials. */
function setUp(clientAuth: 'none' | 'required', tokens: string) {
  const settings = { 'tls-ca': 'ca.pem', 'tls-client-auth': clientAuth, 'tokens-file': 'tokens' };
  const lines: LogLine[] = [];
  const runtime = { logger: recordingLogger(lines), readText: () => tokens, onReload() {} };
  const authenticator = createAuthenticator(createNodeConfig(settings), runtime);
  const authenticateAnonymously = () =>
    authenticator.authenticate({ headers: {}, certificateSubject: undefined });
  return { events: lines.map(({ event }) => event), authenticateAnonymously };
}

describe('createAuthenticator', () => {
  it('warns that cert: entries have no effect when TLS client authentication is off', () => {
    const certificate = 'cert:CN=anna anna admin';
    const none = setUp('none', certificate);
    expect(none.events).toEqual(['certificate-entries-ignored']);
    expect(none.authenticateAnonymously).toThrow(
      /send a bearer token \(authorization: Bearer TOKEN\)$/,
    );
    const required = setUp('required', certificate);
    expect(required.events).toEqual([]);
    expect(required.authenticateAnonymously).toThrow('or a known client certificate');
    expect(setUp('none', 'secret bert read').events).toEqual([]);
  });

  it('warns that signing in does not protect a peer port without TLS', () => {
    const lines: LogLine[] = [];
    const config = singleNodeConfig(
      'data',
      { 'tokens-file': 'tokens', 'insecure-listen': 'true' },
      '10.0.0.1',
    );
    createAuthenticator(config, {
      logger: recordingLogger(lines),
      readText: () => '',
      onReload() {},
    });
    expect(lines).toMatchObject([{ event: 'peer-port-unprotected' }]);
  });

  it('does not treat a host name that starts with 127. as loopback', () => {
    const runtime = { logger: recordingLogger([]), readText: () => '', onReload() {} };
    const listening = (listen: string) => () =>
      createAuthenticator(singleNodeConfig('data', { listen }), runtime);
    expect(listening('127.rack-4.example.org:9092')).toThrow(
      'listen: a non-loopback address requires',
    );
    expect(listening('127.0.0.2:9092')).not.toThrow();
  });
});

const adminEntry = 'kept anna admin\n';
const bearer = (token: string) => ({ authorization: `Bearer ${token}` });

describe('AccessControl', () => {
  it('audits one login per connection, even if a client reuses its port', () => {
    const lines: LogLine[] = [];
    const access = new AccessControl(
      tokenAuthenticator(adminEntry),
      () => emptyImage,
      new AuditLog(recordingLogger(lines), nodeClock),
    );
    const credentials = { headers: bearer('kept'), certificateSubject: undefined };
    for (const connection of [new AbortController(), new AbortController()]) {
      access.authenticate(credentials, '10.0.0.1:1');
      access.authenticate(credentials, '10.0.0.1:1', connection.signal);
      connection.abort();
    }
    expect(lines).toMatchObject([{ event: 'audit-login' }, { event: 'audit-login' }]);
  });
});

describe('reloading the tokens file', () => {
  let folder: string;
  let lines: LogLine[];
  let runtime: ProcessRuntime;
  let node: RunningNode;

  beforeEach(async () => {
    folder = mkdtempSync(join(tmpdir(), 'highwater-revoked-'));
    lines = [];
    writeFileSync(join(folder, 'tokens'), `${adminEntry}leaked bert admin\nlowered carl admin\n`);
    const settings = singleNodeConfig(join(folder, 'data'), {
      'tokens-file': join(folder, 'tokens'),
    });
    runtime = { ...createNodeRuntime(settings), logger: recordingLogger(lines) };
    node = await startNode(settings, runtime, new AbortController().signal, startConsole);
  });

  afterEach(async () => {
    await node.kill();
    rmSync(folder, { recursive: true });
  });

  function reloadTokens(text: string): void {
    writeFileSync(join(folder, 'tokens'), text);
    runtime.reload();
  }

  const get = (path: string, token: string) =>
    fetch(`http://${node.addresses.http}${path}`, { headers: bearer(token) });
  const statuses = (...tokens: string[]) =>
    Promise.all(tokens.map(async (token) => (await get('/api/controls', token)).status));
  const events = () =>
    lines.map(({ event }) => event).filter((event) => event.startsWith('tokens'));

  it('applies a changed file and ignores an invalid or missing one', async () => {
    reloadTokens(`${adminEntry}fresh dora read\n`);
    runtime.reload();
    expect(await statuses('kept', 'leaked', 'fresh')).toEqual([200, 401, 200]);
    reloadTokens('s3cret without-a-role\n');
    rmSync(join(folder, 'tokens'));
    runtime.reload();
    expect(await statuses('kept', 'leaked', 'fresh')).toEqual([200, 401, 200]);
    expect(events()).toEqual(['tokens-reloaded', 'tokens-reload-failed', 'tokens-reload-failed']);
    expect(JSON.stringify(lines)).not.toContain('s3cret');
  });

  it('closes only the streams whose token was revoked or whose roles changed', async () => {
    const client = new RawClient(Number(node.addresses.grpc.split(':')[1]));
    const streams = [produceService, fetchService, groupService, metadataService, adminService]
      .flatMap((service) => Object.values<{ kind: string; path: string }>(service))
      .filter(({ kind }) => kind === 'stream');
    const open = (token: string) => streams.map(({ path }) => client.open(path, bearer(token)));
    const staying = open('kept');
    const ending = [...open('leaked'), ...open('lowered')];
    const ends = Promise.all(ending.map(endOf));
    await Promise.all([...staying, ...ending].map((stream) => once(stream, 'response')));
    reloadTokens(`${adminEntry}lowered carl read\n`);
    // UNAVAILABLE, which does not claim that in-flight writes were rejected.
    expect((await ends).map(({ grpcStatus }) => grpcStatus)).toEqual(ending.map(() => '14'));
    const cleanEnd = Promise.all(staying.slice(0, 1).map((stream) => endOf(stream.end())));
    expect(await cleanEnd).toMatchObject([{ grpcStatus: '0' }]);
    await client.close();
  });

  it('fails an active producer and group member with UNAUTHENTICATED after revocation', {
    tags: 'slow',
  }, async () => {
    const hw = await connect({ brokers: [node.addresses.grpc], token: 'leaked' });
    await hw.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
    const producer = hw.producer();
    await producer.send({ topic: 'orders', value: 'before' });
    const consumer = hw.consumer({
      group: 'billing',
      topics: ['orders'],
      from: 'earliest',
      closeTimeoutMs: 100,
    });
    await expect(consumer.run(() => reloadTokens(adminEntry))).rejects.toMatchObject({
      code: 'UNAUTHENTICATED',
    });
    await expect(producer.send({ topic: 'orders', value: 'after' })).rejects.toMatchObject({
      code: 'UNAUTHENTICATED',
    });
    await hw.close();
  });

  it('fails admin calls with UNAUTHENTICATED while the metadata stream keeps being rejected', {
    tags: 'slow',
  }, async () => {
    const hw = await connect({ brokers: [node.addresses.grpc], token: 'leaked' });
    reloadTokens(adminEntry);
    // Most calls happen while the metadata stream is backing off and has no broker.
    for (let call = 0; call < 50; call++) {
      const request = hw.admin.describeCluster({ timeoutMs: 5_000 });
      await expect(request).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
    }
    await hw.close();
  });

  it('closes the console live feed when its token is revoked', async () => {
    const live = await get('/api/live', 'leaked');
    reloadTokens(adminEntry);
    await expect(live.text()).rejects.toThrow('terminated');
  });

  it('fails all producers of a revoked client, which recover when the token is restored', async () => {
    await using hw = await connect({ brokers: [node.addresses.grpc], token: 'leaked' });
    await hw.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
    const producers = [1, 2].map(() => hw.producer({ idempotent: false }));
    const sendAll = () =>
      Promise.allSettled(producers.map((producer) => producer.send({ topic: 'orders' })));
    const written = { status: 'fulfilled' };
    reloadTokens(adminEntry);
    const rejected = { reason: { code: 'UNAUTHENTICATED', outcome: 'not-written' } };
    expect(await sendAll()).toMatchObject([rejected, rejected]);
    reloadTokens(`${adminEntry}leaked bert admin\n`);
    expect(await sendAll()).toMatchObject([written, written]);
  });

  it('emits a warning for an acks=none producer whose token is revoked', async () => {
    await using hw = await connect({ brokers: [node.addresses.grpc], token: 'leaked' });
    await hw.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 1 });
    reloadTokens(adminEntry);
    const warned = once(process, 'warning');
    await using producer = hw.producer({ acks: 'none', idempotent: false });
    await producer.send({ topic: 'orders' });
    await producer.close();
    expect(await warned).toMatchObject([
      { code: 'HIGHWATER_WRITE_DENIED', message: expect.stringContaining('token') as unknown },
    ]);
  });
});

describe('the super-user settings', () => {
  it('turn authentication on, and never show the password', () => {
    const config = createNodeConfig({ 'super-user': 'root', 'super-user-password': 'hunter2' });
    expect(config.requiresAuthentication).toBe(true);
    expect(JSON.stringify(config.described)).not.toContain('hunter2');
    expect(() => createNodeConfig({ 'superuser-password': 'hunter2' })).toThrow('="(hidden)"');
    expect(() => createNodeConfig({ 'super-user': 'root' })).toThrow('must be set together');
  });
});

describe('the security of a named listener on a non-loopback address', () => {
  const configWith = (mode: string) =>
    createNodeConfig({
      'tls-cert': 'node.pem',
      'tls-ca': 'ca.pem',
      'tls-client-auth': 'none',
      'tokens-file': 'tokens',
      listeners: 'outside@10.0.0.1:9095',
      'listener-security': `outside=${mode}`,
    });

  it.each(['plaintext', 'tls+anonymous'])('requires insecure-listen for %s', (mode) => {
    const runtime = { logger: recordingLogger([]), readText: () => '', onReload() {} };
    expect(() => createAuthenticator(configWith(mode), runtime)).toThrow(
      /listener "outside".*insecure-listen/,
    );
  });

  it('refuses passwords in plaintext, although the default listener has TLS', () => {
    const policyOf = listenerPolicies(configWith('plaintext'));
    expect(policyOf('outside').acceptsRemotePasswords).toBe(false);
    expect(policyOf(undefined).acceptsRemotePasswords).toBe(true);
  });

  it('keeps the client certificates of an mtls listener off the peer port', () => {
    expect(isSharedWithClients(configWith('mtls'))).toBe(true);
  });
});
