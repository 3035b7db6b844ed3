import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../../client/index.ts';
import { openBatch } from '../../../../proto/records/open-batch.ts';
import type { RecordCursor } from '../../../../proto/records/record-cursor.ts';
import { packagePath } from '../../../../proto/runtime/node/package-files.ts';
import { BatchProducer } from '../../../../tools/lib/kafka-client/batch-producer.ts';
import { readBatches } from '../../../../tools/lib/kafka-client/batch-reader.ts';
import {
  KafkaClient,
  type KafkaClientOptions,
} from '../../../../tools/lib/kafka-client/kafka-client.ts';
import { partitionInfo } from '../../../../tools/testing/cluster-view.ts';
import { startDevCluster } from '../../../../tools/testing/dev-cluster.ts';
import { password, startLoginNode } from '../../../broker/security/login/login-node.ts';
import { scratch } from '../../../proto/runtime/node/scratch.ts';

async function leadersOfOrders(options: KafkaClientOptions): Promise<number[]> {
  using client = new KafkaClient(options);
  return await client.leadersOf('orders');
}

describe('KafkaClient', () => {
  it('signs in with each mechanism, and explains a refusal without the password', {
    tags: 'slow',
  }, async () => {
    const node = await startLoginNode();
    onTestFinished(() => node.stop());
    const [brokers, user] = [[node.address], 'a=,b'];
    await node.root.admin.users.set(user, { password });
    for (const mechanism of ['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512'] as const)
      expect(await leadersOfOrders({ brokers, login: { mechanism, user, password } })).toEqual([1]);
    const login = { mechanism: 'SCRAM-SHA-512', user, password: 'wrong-secret' } as const;
    await expect(leadersOfOrders({ brokers, login })).rejects.toMatchObject({
      code: 'UNAUTHENTICATED',
      message: expect.not.stringContaining('wrong-secret') as string,
    });
  });

  it('signs in with a token over TLS, and refuses a broker that it cannot verify', {
    tags: 'slow',
  }, async () => {
    const pem = (name: string) => packagePath(`test/proto/rpc/grpc/certificates/${name}.pem`);
    const { root, dispose } = await scratch();
    onTestFinished(dispose);
    const tokens = join(root, 'tokens');
    writeFileSync(tokens, 'secret robot admin');
    const settings = {
      'tls-cert': pem('server'),
      'tls-key': pem('server.key'),
      'tokens-file': tokens,
    };
    await using cluster = await startDevCluster({ nodes: 1, settings });
    const brokersWith = async (token: string, tls: object) => {
      const login = { mechanism: 'OAUTHBEARER', token } as const;
      using client = new KafkaClient({ brokers: cluster.brokers, tls, login });
      return (await client.metadata()).brokers;
    };
    const trusted = { ca: readFileSync(pem('authority')) };
    expect(await brokersWith('secret', trusted)).toHaveLength(1);
    await expect(brokersWith('guess', trusted)).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
    await expect(brokersWith('secret', {})).rejects.toThrow(/certificate/);
  });

  it('does not send a password to another machine in the clear', async () => {
    const login = { mechanism: 'PLAIN', user: 'anna', password } as const;
    await expect(leadersOfOrders({ brokers: ['192.0.2.1:9092'], login })).rejects.toThrow(
      'unencrypted',
    );
  });

  it('names an address that refuses the connection, and one that speaks another protocol', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    for (const address of ['127.0.0.1:1', cluster.httpAddresses[0] ?? '']) {
      using client = new KafkaClient({ brokers: [address] });
      await expect(client.metadata()).rejects.toThrow(address);
    }
  });

  it('writes and reads every record once and in order through a failover', {
    tags: 'slow',
  }, async () => {
    await using cluster = await startDevCluster({ nodes: 3 });
    await using admin = await connect({ brokers: cluster.brokers });
    const topic = 'orders';
    await admin.admin.createTopic({ name: topic, partitions: 1 });
    using writing = new KafkaClient({ brokers: cluster.brokers });
    using reading = new KafkaClient({ brokers: cluster.brokers });
    const options = { topic, acks: -1, compression: 'none', batchBytes: 1 } as const;
    const producer = await BatchProducer.open(writing, options);
    const values = Array.from({ length: 400 }, (_, index) => String(index).padEnd(300));
    const read: string[] = [];
    const done = new AbortController();
    const reader = readBatches(reading, {
      topic,
      positions: new Map([[0, 0]]),
      signal: done.signal,
      onBatch(bytes, header) {
        const cursor = openBatch(bytes, header) as RecordCursor;
        while (cursor.next()) read.push(String(cursor.value()));
        if (read.at(-1) === values.at(-1)) done.abort();
      },
    });
    const { leader = 0 } = await partitionInfo(admin, { topic, partition: 0 });
    // Each value fills a batch, so several requests are in flight when the leader dies.
    const sends = values.map((value) => producer.send([{ value: Buffer.from(value) }]));
    await sends[20];
    await cluster.kill(leader);
    await Promise.all([...sends, reader]);
    expect(read).toEqual(values);
  });
});
