/** Runs the grpcurl commands of the documentation against each broker of a real cluster. */
import { exec, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';

const page = readFileSync(
  new URL('../../../docs/client/other-languages.md', import.meta.url),
  'utf8',
);
const commands = page.replaceAll('\\\n', '').match(/^grpcurl .*/gm) ?? [];

async function grpcurl(broker: string, method: string): Promise<string> {
  const command = commands.find((line) => line.endsWith(method)) ?? '';
  return (await promisify(exec)(command.replace('127.0.0.1:9092', broker))).stdout;
}

test('grpcurl writes, reads and decodes errors through each of three brokers', async ({ skip }) => {
  skip(spawnSync('grpcurl', ['-version']).error !== undefined, 'grpcurl is not on the PATH');
  await using cluster = await startDevCluster({ nodes: 3 });
  await grpcurl(cluster.brokers[0] ?? '', 'CreateTopic');
  for (const [index, broker] of cluster.brokers.entries()) {
    await expect
      .poll(() => grpcurl(broker, 'FetchRecords'), { timeout: 20_000 })
      .not.toContain('failure');
    expect(await grpcurl(broker, 'Produce')).toContain('receipt');
    const records = Array.from({ length: index + 1 }, (_, offset) => ({
      offset: String(offset),
      value: 'aGVsbG8=',
    }));
    expect(JSON.parse(await grpcurl(broker, 'FetchRecords'))).toMatchObject({
      partitions: [{ records }],
    });
    await expect(grpcurl(broker, 'CreateTopic')).rejects.toThrow('"retriable": "false"');
  }
});
