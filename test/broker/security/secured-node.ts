/** A real node with mutual TLS and two principals: the administrator `root`, and `tenant`, who has only ACLs. */
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createNodeRuntime } from '../../../broker/main/disk-runtime.ts';
import { startNode } from '../../../broker/main/node.ts';
import { type NodeRuntime } from '../../../broker/main/node-runtime.ts';
import { connect } from '../../../client/connect.ts';
import type { Acl } from '../../../proto/model/access/acls.ts';
import { GrpcConnector } from '../../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { startConsole } from '../../../tools/console/server/start-console.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';
import { KafkaTestClient } from '../../support/kafka-client.ts';
import { singleNodeConfig } from '../main/single-node.ts';

export type SecuredNode = Awaited<ReturnType<typeof startSecuredNode>>;
export type Caller = 'tenant' | 'anonymous';

const pemPath = (name: string) =>
  join(import.meta.dirname, '../../proto/link/node/certificates', name);
const pem = (name: string) => readFileSync(pemPath(name), 'utf8');

/** The anonymous caller's certificate is trusted, but is not in the tokens file. */
function tlsOf(caller: Caller) {
  const name = caller === 'tenant' ? 'client' : 'node';
  return {
    ca: pem('authority.pem'),
    cert: pem(`${name}.pem`),
    key: pem(`${name}.key`),
  };
}

async function launch(folder: string) {
  const subject = new X509Certificate(pem('client.pem')).subject.replaceAll('\n', ',');
  writeFileSync(
    join(folder, 'tokens'),
    `root-token root admin\ntenant-token tenant none\ncert:${subject} tenant none`,
  );
  writeFileSync(join(folder, 'ca.pem'), pem('authority.pem') + pem('clients-authority.pem'));
  const config = singleNodeConfig(join(folder, 'data'), {
    'tokens-file': join(folder, 'tokens'),
    'tls-ca': join(folder, 'ca.pem'),
    'tls-cert': pemPath('node.pem'),
    'tls-key': pemPath('node.key'),
    'session-ms': '60000',
  });
  const real = createNodeRuntime(config);
  const auditLines: LogLine[] = [];
  const httpPaths = new Set<string>();
  const runtime: NodeRuntime = {
    ...real,
    auditLogger: recordingLogger(auditLines),
    createHttpServer() {
      const server = real.createHttpServer();
      return {
        ...server,
        route(path, handler) {
          httpPaths.add(path);
          server.route(path, handler);
        },
      };
    },
  };
  return {
    running: await startNode(config, runtime, new AbortController().signal, startConsole),
    auditLines,
    httpPaths,
  };
}

export async function startSecuredNode() {
  const folder = mkdtempSync(join(tmpdir(), 'highwater-secured-'));
  const launched = await launch(folder);
  const { grpc, http } = launched.running.addresses;
  const root = await connect({ brokers: [grpc], tls: tlsOf('anonymous'), token: 'root-token' });
  const openChannel = (caller: Caller) =>
    new GrpcConnector({ clock: nodeClock, tls: () => tlsOf(caller) }).connect(grpc, caller);
  const channels = { tenant: openChannel('tenant'), anonymous: openChannel('anonymous') };
  return {
    ...launched,
    root,
    channels,
    connectTenant: () => connect({ brokers: [grpc], tls: tlsOf('tenant') }),
    connectKafka(caller: Caller) {
      const { ca, cert, key } = tlsOf(caller);
      return KafkaTestClient.connect(grpc, { ca, cert, key });
    },
    fetch(caller: Caller, path: string, init: RequestInit = {}) {
      const headers = {
        'x-highwater-control': '1',
        ...(caller === 'tenant' && { authorization: 'Bearer tenant-token' }),
      };
      return fetch(`http://${http}${path}`, { ...init, headers });
    },
    /** Replaces all ACLs. The node has applied them when this resolves. */
    async setAcls(...add: readonly Acl[]) {
      await root.admin.acls.alter({
        add,
        remove: launched.running.broker?.image.acls.values() ?? [],
      });
    },
    async stop() {
      await Promise.all([root.close(), channels.tenant.close(), channels.anonymous.close()]);
      await launched.running.kill();
      rmSync(folder, { recursive: true });
    },
  };
}
