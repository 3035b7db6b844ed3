/** A real node with a super-user and the topic `orders`, which every principal may use. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createNodeRuntime } from '../../../../broker/main/disk-runtime.ts';
import { startNode } from '../../../../broker/main/node.ts';
import { connect } from '../../../../client/connect.ts';
import type { CredentialOptions } from '../../../../client/connection/credentials.ts';
import {
  saslAuthenticateApi,
  saslHandshakeApi,
} from '../../../../proto/kafka/messages/connection.ts';
import { metadataApi } from '../../../../proto/kafka/messages/records.ts';
import { startConsole } from '../../../../tools/console/server/start-console.ts';
import { type LogLine, recordingLogger } from '../../../proto/link/link-world.ts';
import { acl } from '../../../support/acls.ts';
import { KafkaTestClient } from '../../../support/kafka-client.ts';
import { singleNodeConfig } from '../../main/single-node.ts';

export type LoginNode = Awaited<ReturnType<typeof startLoginNode>>;

export const password = 'sécret:pass';

export async function startLoginNode(settings: Readonly<Record<string, string>> = {}) {
  const folder = mkdtempSync(join(tmpdir(), 'highwater-login-'));
  const config = singleNodeConfig(folder, {
    'super-user': 'root',
    'super-user-password': password,
    'session-ms': '60000',
    ...settings,
  });
  const logLines: LogLine[] = [];
  const runtime = { ...createNodeRuntime(config), logger: recordingLogger(logLines) };
  const running = await startNode(config, runtime, new AbortController().signal, startConsole);
  const { grpc: address, http } = running.addresses;
  const open = (credentials: CredentialOptions) =>
    connect({ brokers: [address], logger: false, ...credentials });
  const root = await open({ user: 'root', password });
  await root.admin.createTopic({ name: 'orders', partitions: 1 });
  await root.admin.acls.alter({
    add: ['all topic orders', 'describe cluster'].map((right) =>
      acl(right, { principal: 'User:*' }),
    ),
  });
  return {
    address,
    root,
    running,
    runtime,
    logLines,
    connect: open,
    connectKafka: () => KafkaTestClient.connect(address),
    fetch: (path: string, authorization: string) =>
      fetch(`http://${http}${path}`, { headers: { authorization } }),
    async stop() {
      await root.close();
      await running.kill();
      rmSync(folder, { recursive: true });
    },
  };
}

/** Sends a handshake and the first message of a mechanism. */
export async function startSasl(kafka: KafkaTestClient, mechanism: string, message: string) {
  await kafka.send(saslHandshakeApi, 1, { mechanism });
  return kafka.send(saslAuthenticateApi, 2, { authBytes: Buffer.from(message) });
}

export function signInPlain(kafka: KafkaTestClient, user: string) {
  return startSasl(kafka, 'PLAIN', `\0${user}\0${password}`);
}

/** Whether the broker serves a request on this connection, instead of closing it. */
export function isServed(kafka: KafkaTestClient): Promise<boolean> {
  return kafka.send(metadataApi, 12, { topics: [] }).then(
    () => true,
    () => false,
  );
}
