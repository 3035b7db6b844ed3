import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { createNodeRuntime } from '../../../../broker/main/disk-runtime.ts';
import { startNode } from '../../../../broker/main/node.ts';
import { encodeRequest } from '../../../../proto/kafka/envelope.ts';
import { createTopicsApi } from '../../../../proto/kafka/messages/admin.ts';
import { apiVersionsApi } from '../../../../proto/kafka/messages/connection.ts';
import {
  listOffsetsApi,
  metadataApi,
  produceApi,
} from '../../../../proto/kafka/messages/records.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { BatchBuilder } from '../../../../proto/records/batch-builder.ts';
import { packagePath } from '../../../../proto/runtime/node/package-files.ts';
import { startDevCluster } from '../../../../tools/testing/dev-cluster.ts';
import { KafkaTestClient } from '../../../support/kafka-client.ts';
import { singleNodeConfig } from '../../main/single-node.ts';

const pemPath = (name: string) => packagePath(`test/proto/rpc/grpc/certificates/${name}.pem`);
const pem = (name: string) => readFileSync(pemPath(name));
const lost = { code: 'CONNECTION_LOST' };

describe('Kafka clients on the client port', () => {
  let cluster: Awaited<ReturnType<typeof startDevCluster>>;
  let address: string;

  beforeAll(async () => {
    cluster = await startDevCluster({ nodes: 1 });
    address = cluster.brokers.join();
  });
  afterAll(() => cluster.close());

  it('lose no acks=0 write when they disconnect right after sending', {
    tags: 'slow',
  }, async () => {
    using kafka = await KafkaTestClient.connect(address);
    await kafka.send(createTopicsApi, 7, {
      timeoutMs: 10_000,
      topics: [{ name: 't', numPartitions: 1, replicationFactor: 1 }],
    });
    const latest = { topics: [{ name: 't', partitions: [{ timestamp: -1 }] }] };
    const endOffset = async () =>
      (await kafka.send(listOffsetsApi, 6, latest)).topics[0]?.partitions[0]?.offset;
    await expect.poll(endOffset).toBe(0);
    const builder = new BatchBuilder({ maxBytes: 100 });
    builder.append(1, null, null, []);
    const request = {
      acks: 0,
      topicData: [{ name: 't', partitionData: [{ records: builder.seal() }] }],
    };
    const frame = Buffer.concat(
      encodeRequest(produceApi, { version: 9, correlationId: 0, clientId: null }, request),
    );
    const socket = connect(Number(address.split(':')[1]), '127.0.0.1');
    await once(socket.resume().end(Buffer.alloc(2_000 * frame.length, frame)), 'close');
    await expect.poll(endOffset).toBe(2_000);
  });

  it('are subject to the faults of a test cluster', async () => {
    using kafka = await KafkaTestClient.connect(address);
    cluster.pause(1);
    const held = kafka.send(apiVersionsApi, 4, {});
    (await KafkaTestClient.connect(address)).close();
    cluster.resume(1);
    await held;
    await kafka.send(apiVersionsApi, 4, {});
    cluster.isolate(1);
    await expect(kafka.send(apiVersionsApi, 4, {})).rejects.toMatchObject(lost);
  });
});

describe('Kafka clients on a port that requires authentication', () => {
  async function startSecured(tokens: string, settings: Record<string, string> = {}) {
    const folder = mkdtempSync(join(tmpdir(), 'highwater-kafka-'));
    const tokensFile = join(folder, 'tokens');
    writeFileSync(tokensFile, tokens);
    const config = singleNodeConfig(join(folder, 'data'), {
      'tokens-file': tokensFile,
      ...settings,
    });
    const runtime = createNodeRuntime(config);
    const node = await startNode(config, runtime, new AbortController().signal);
    onTestFinished(async () => {
      await node.kill();
      rmSync(folder, { recursive: true });
    });
    await expect.poll(() => node.readiness.isReady).toBe(true);
    return { address: node.addresses.grpc, runtime, tokensFile };
  }

  it('can only negotiate versions, in small requests, without credentials', async () => {
    const { address } = await startSecured('secret anna admin');
    using kafka = await KafkaTestClient.connect(address);
    expect(await kafka.send(apiVersionsApi, 4, {})).toMatchObject({ errorCode: 0 });
    await expect(kafka.send(metadataApi, 12, {})).rejects.toMatchObject(lost);
    using large = await KafkaTestClient.connect(address);
    large.clientId = 'x'.repeat(limits.maxKafkaUnauthenticatedBytes);
    await expect(large.send(apiVersionsApi, 4, {})).rejects.toMatchObject(lost);
  });

  it('are served with a listed certificate, until it is removed from the list', async () => {
    const { address, runtime, tokensFile } = await startSecured(
      'cert:O=example,CN=alice alice admin',
      {
        'tls-cert': pemPath('server'),
        'tls-key': pemPath('server.key'),
        'tls-ca': pemPath('authority'),
        'tls-client-auth': 'required',
      },
    );
    const tls = { ca: pem('authority'), cert: pem('alice'), key: pem('alice.key') };
    using kafka = await KafkaTestClient.connect(address, tls);
    expect((await kafka.send(metadataApi, 12, {})).brokers).toHaveLength(1);
    writeFileSync(tokensFile, 'secret anna admin');
    runtime.reload();
    await expect(kafka.send(metadataApi, 12, {})).rejects.toMatchObject(lost);
    using unlisted = await KafkaTestClient.connect(address, tls);
    await expect(unlisted.send(metadataApi, 12, {})).rejects.toMatchObject(lost);
  });
});
