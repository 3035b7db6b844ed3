/** Authentication and authorization in a process cluster with TLS and tokens. */
import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type ConnectOptions, connect } from '../../../client/index.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { GrpcConnector } from '../../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import type { RpcChannel, StreamMethod, UnaryMethod } from '../../../proto/runtime/rpc.ts';
import { ProcessCluster } from '../../support/process-cluster.ts';

const folder = mkdtempSync(join(tmpdir(), 'highwater-tls-'));
const pathTo = (name: string): string => join(folder, name);
let cluster: ProcessCluster;

beforeAll(async () => {
  makeAuthority('authority');
  makeAuthority('other');
  makeCertificate('node', 'authority');
  writeFileSync(
    pathTo('tokens'),
    [
      '# token principal roles',
      'admin-secret operator admin,produce,read,consume',
      'write-secret shop produce,read',
      'read-secret report read,consume',
    ].join('\n'),
  );
  cluster = await ProcessCluster.start({
    nodes: 3,
    settings: {
      'tls-cert': pathTo('node.pem'),
      'tls-key': pathTo('node.key'),
      'tls-ca': pathTo('authority.pem'),
      'tls-client-auth': 'none',
      'tokens-file': pathTo('tokens'),
    },
  });
  await using operator = await client({ token: 'admin-secret' });
  await operator.admin.createTopic({ name: 'orders', partitions: 1, replicationFactor: 3 });
});

afterAll(async () => {
  await cluster.stop();
  rmSync(folder, { recursive: true, force: true });
});

function client(options: Partial<ConnectOptions>): ReturnType<typeof connect> {
  const tls = { ca: readFileSync(pathTo('authority.pem')) };
  return connect({ brokers: cluster.brokers, connectTimeoutMs: 3_000, tls, ...options });
}

describe('a cluster with TLS and tokens', () => {
  it('serves authorized producers and readers', async () => {
    await using shop = await client({ token: 'write-secret' });
    await using report = await client({ token: 'read-secret' });
    await shop.producer({ acks: 'all' }).send({ topic: 'orders', value: 'book' });
    const values: string[] = [];
    for await (const record of report.reader({ topic: 'orders', from: 'earliest', to: 'latest' }))
      values.push(record.text());
    expect(values).toEqual(['book']);
  });

  it('denies writes to a read-only token and admin requests to a producer token', async () => {
    await using report = await client({ token: 'read-secret' });
    const sent = report.producer({ idempotent: false }).send({ topic: 'orders', value: 'x' });
    await expect(sent).rejects.toMatchObject({ code: 'PERMISSION_DENIED', outcome: 'not-written' });
    const idempotent = report.producer().send({ topic: 'orders', value: 'x' });
    await expect(idempotent).rejects.toMatchObject({ code: 'PERMISSION_DENIED' });
    await using shop = await client({ token: 'write-secret' });
    await expect(shop.admin.deleteTopic('orders')).rejects.toMatchObject({
      code: 'PERMISSION_DENIED',
    });
  });

  it('rejects a wrong CA, plaintext, a missing token and an invalid token', async () => {
    const other = { ca: readFileSync(pathTo('other.pem')) };
    await expect(client({ token: 'admin-secret', tls: other })).rejects.toMatchObject({
      code: 'CONNECTION_LOST',
    });
    await expect(
      connect({ brokers: cluster.brokers, connectTimeoutMs: 1_000, token: 'admin-secret' }),
    ).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
    await expect(client({})).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
    await expect(client({ token: 'guessed' })).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
  });

  it('rejects unauthenticated calls to every public method', async () => {
    const tls = () => ({ ca: readFileSync(pathTo('authority.pem')) });
    const channel = new GrpcConnector({ clock: nodeClock, tls }).connect(
      cluster.node(1).grpc,
      'test',
    );
    const services = [adminService, groupService, produceService, metadataService, fetchService];
    const codes = new Map<string, string | undefined>();
    for (const method of services.flatMap((service) => Object.values(service) as AnyMethod[]))
      codes.set(method.path, await rejectionCode(channel, method));
    await channel.close();
    expect(codes.size).toBeGreaterThan(25);
    expect([...codes].filter(([, code]) => code !== 'UNAUTHENTICATED')).toEqual([]);
  });

  it('maps a client certificate subject to its principal in the tokens file', async () => {
    makeCertificate('both', 'authority', 'serverAuth,clientAuth');
    for (const name of ['anna', 'unlisted']) makeCertificate(name, 'authority', 'clientAuth');
    writeFileSync(pathTo('subjects'), 'cert:CN=anna anna read\n');
    const files = { 'tls-cert': pathTo('both.pem'), 'tls-key': pathTo('both.key') };
    const settings = {
      ...files,
      'tls-ca': pathTo('authority.pem'),
      'tokens-file': pathTo('subjects'),
    };
    const mutual = await ProcessCluster.start({ nodes: 1, settings });
    const connectAs = (name: string) => {
      const [ca, cert, key] = ['authority.pem', `${name}.pem`, `${name}.key`].map((file) =>
        readFileSync(pathTo(file)),
      ) as [Buffer, Buffer, Buffer];
      return client({ brokers: mutual.brokers, tls: { ca, cert, key } });
    };
    try {
      await using anna = await connectAs('anna');
      expect(await anna.admin.listTopics()).toEqual([]);
      const creating = anna.admin.createTopic({ name: 'orders', partitions: 1 });
      await expect(creating).rejects.toMatchObject({ code: 'PERMISSION_DENIED' });
      await expect(connectAs('unlisted')).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
    } finally {
      await mutual.stop();
    }
  });

  it('reloads certificates on the client and peer ports on SIGHUP and keeps replicating', async () => {
    const ports = cluster.nodes.flatMap((node) => [node.grpc, node.peer]);
    const before = await Promise.all(ports.map(servedFingerprint));
    expect(new Set(before).size).toBe(1);
    makeCertificate('renewed', 'authority');
    copyFileSync(pathTo('renewed.key'), pathTo('node.key'));
    copyFileSync(pathTo('renewed.pem'), pathTo('node.pem'));
    for (const { pid } of cluster.nodes) process.kill(pid, 'SIGHUP');
    const renewed = new X509Certificate(readFileSync(pathTo('renewed.pem'))).fingerprint256;
    await expect
      .poll(async () => new Set(await Promise.all(ports.map(servedFingerprint))), {
        timeout: 20_000,
      })
      .toEqual(new Set([renewed]));
    await cluster.node(3).kill('SIGKILL');
    cluster.node(3).start();
    await cluster.node(3).ready();
    await using shop = await client({ token: 'write-secret' });
    const { storedBy } = await shop
      .producer({ acks: 'all' })
      .send({ topic: 'orders', value: 'pen' });
    expect(storedBy.length).toBeGreaterThanOrEqual(2);
  });
});

type AnyMethod = UnaryMethod<unknown, unknown> | StreamMethod<unknown, unknown>;

/** Sends an empty request and returns its error code, or undefined if it succeeds. */
function rejectionCode(channel: RpcChannel, method: AnyMethod): Promise<string | undefined> {
  const request = method.request.decode(Buffer.alloc(0));
  if (method.kind === 'unary') {
    return channel.unary(method, request, { timeoutMs: 10_000 }).then(
      () => undefined,
      (caught: unknown) => HighwaterError.from(caught).code,
    );
  }
  return new Promise((resolve) => {
    const onMessage = () => resolve(undefined);
    channel.stream(method, { onMessage, onClose: (error) => resolve(error?.code) }).send(request);
  });
}

/** Returns the fingerprint of the certificate served at `address`, without authenticating. */
function servedFingerprint(address: string): Promise<string> {
  const [host = '', port = ''] = address.split(':');
  return new Promise((resolve, reject) => {
    const socket = connectTls(
      { host, port: Number(port), rejectUnauthorized: false, ALPNProtocols: ['h2'] },
      () => {
        resolve(socket.getPeerCertificate().fingerprint256);
        socket.destroy();
      },
    );
    socket.on('error', reject);
  });
}

function makeAuthority(name: string): void {
  openssl(
    ...['req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes'],
    ...['-days', '2', '-subj', `/CN=${name}`, '-keyout', pathTo(`${name}.key`)],
    ...['-out', pathTo(`${name}.pem`)],
  );
}

function makeCertificate(name: string, ca: string, uses?: string): void {
  openssl(
    ...['req', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes'],
    ...['-subj', `/CN=${name}`, '-keyout', pathTo(`${name}.key`), '-out', pathTo(`${name}.csr`)],
  );
  const usage = uses === undefined ? '' : `extendedKeyUsage=${uses}\n`;
  writeFileSync(pathTo('names'), `subjectAltName=IP:127.0.0.1,DNS:localhost\n${usage}`);
  openssl(
    ...['x509', '-req', '-in', pathTo(`${name}.csr`), '-days', '2', '-CAcreateserial'],
    ...['-CA', pathTo(`${ca}.pem`), '-CAkey', pathTo(`${ca}.key`)],
    ...['-extfile', pathTo('names'), '-out', pathTo(`${name}.pem`)],
  );
}

function openssl(...args: string[]): void {
  execFileSync('openssl', args, { stdio: 'pipe' });
}
