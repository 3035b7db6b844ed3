import { describe, expect, it } from 'vitest';
import { startCluster } from './setup.ts';

/** Node 2 leads a partition that needs both replicas, and node 1 follows it. */
async function setUp() {
  const { world, cluster, client } = await startCluster(['broker,controller', 'broker'], 2_000);
  const { time } = world;
  const run = <Value>(work: Promise<Value>) => time.complete(work, 10_000);
  const topic = await run(
    client.admin.createTopic({
      name: 't',
      assignment: [[2, 1]],
      config: { 'min.insync.replicas': 2 },
    }),
  );
  await time.advance(500);
  const replicas = [...(cluster.nodes[0]?.running?.broker?.replicas() ?? [])];
  const follower = replicas.find(({ topicId }) => topicId === topic.topicId);
  return { time, run, cluster, client, follower };
}

/** Writes records one by one, and returns how long after each acknowledgement the follower committed it. */
async function measureDelays(count: number, hasReader: boolean): Promise<number[]> {
  const { time, run, client, follower } = await setUp();
  if (hasReader) void client.reader({ topic: 't', readFrom: 1 })[Symbol.asyncIterator]().next();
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

  it('waits at most 25 ms for the next batches of a busy stream', { tags: 'slow' }, async () => {
    const longest = Math.max(...(await measureDelays(120, false)));
    expect(longest).toBeGreaterThan(10);
    expect(longest).toBeLessThan(27);
  });

  it('is current when a busy leader hands over to it', { tags: 'slow' }, async () => {
    const { time, run, cluster, client, follower } = await setUp();
    const producer = client.producer();
    let sent = 0;
    while (sent < 110) {
      await run(producer.send({ topic: 't', value: 'v' }));
      // Lets the timer expire, so that the last high watermark has its whole delay ahead.
      if (++sent === 109) await time.advance(30);
    }
    void cluster.nodes[1]?.running?.stop();
    await time.runUntil(() => follower?.isLeader === true, 5_000);
    expect(follower?.highWatermark).toBe(sent);
  });

  it('advances at once on a busy stream if the follower has a reader', {
    tags: 'slow',
  }, async () => {
    expect(Math.max(...(await measureDelays(120, true)))).toBeLessThan(2);
  });
});
