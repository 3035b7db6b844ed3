import { describe, expect, it } from 'vitest';
import { startCluster } from './setup.ts';

/** Writes records one by one, and returns how long after each acknowledgement the follower committed it. */
async function measureDelays(count: number, hasReader: boolean): Promise<number[]> {
  const { world, cluster, client } = await startCluster(['broker,controller', 'broker'], 2_000);
  const { time } = world;
  const run = <Value>(work: Promise<Value>) => time.complete(work, 10_000);
  const topic = await run(client.admin.createTopic({ name: 't', assignment: [[1, 2]] }));
  await time.advance(500);
  const replicas = [...(cluster.nodes[1]?.running?.broker?.replicas() ?? [])];
  const follower = replicas.find(({ topicId }) => topicId === topic.topicId);
  if (hasReader) void client.reader({ topic: 't', readFrom: 2 })[Symbol.asyncIterator]().next();
  const producer = client.producer();
  const delays: number[] = [];
  for (let sent = 1; sent <= count; sent++) {
    await run(producer.send({ topic: 't', value: 'v' }));
    const startMs = time.now();
    await time.runUntil(() => follower?.highWatermark === sent, 1_000);
    delays.push(time.now() - startMs);
  }
  return delays;
}

describe("a follower's high watermark", () => {
  it('advances at once while there are few writes', async () => {
    expect(Math.max(...(await measureDelays(5, false)))).toBeLessThan(2);
  });

  it('waits at most 25 ms for the next batches of a busy stream', async () => {
    const longest = Math.max(...(await measureDelays(120, false)));
    expect(longest).toBeGreaterThan(10);
    expect(longest).toBeLessThan(27);
  });

  it('advances at once on a busy stream if the follower has a reader', {
    tags: 'slow',
  }, async () => {
    expect(Math.max(...(await measureDelays(120, true)))).toBeLessThan(2);
  });
});
