import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Client } from '../../../client/client.ts';

/** Makes a single-node cluster fail with ENOTDIR when it rolls its next segment. */
export async function failDisk(client: Client, data: string): Promise<void> {
  await client.admin.createTopic({ name: 'orders', config: { 'segment.bytes': 4_096 } });
  const producer = client.producer({ closeTimeoutMs: 1 });
  const record = { topic: 'orders', value: Buffer.alloc(4_000) };
  await producer.send(record);
  const logs = join(data, 'node-1', 'logs');
  await rm(logs, { recursive: true });
  await writeFile(logs, '');
  void producer.send(record).catch(() => undefined);
}
