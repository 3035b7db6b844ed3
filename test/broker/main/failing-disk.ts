/** A real failure of a node that runs in this process. */
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Client } from '../../../client/client.ts';

/** Lets the only node of the cluster in `data` fail with ENOTDIR: its next segment cannot be made. */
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
