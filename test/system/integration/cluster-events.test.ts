/** The cluster event stream across broker and controller failures. */
import { describe, expect, it } from 'vitest';
import { type ClusterEvent, connect } from '../../../client/index.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';

describe('cluster event journal', () => {
  it('keeps streaming in order and without duplicates as each node is isolated', async () => {
    await using cluster = await startDevCluster({ nodes: 3, settings: { 'session-ms': '600' } });
    await using hw = await connect({ brokers: cluster.brokers });
    const stop = new AbortController();
    const events: ClusterEvent[] = [];
    const reading = (async () => {
      for await (const event of hw.admin.events({ follow: true, signal: stop.signal }))
        events.push(event);
    })();
    const waitForEvent = async (subject: string): Promise<void> => {
      while (!events.some((event) => event.subject.includes(subject)))
        await new Promise((wait) => setTimeout(wait, 20));
    };
    await waitForEvent('broker');
    for (const id of [1, 2, 3]) {
      cluster.isolate(id);
      await hw.admin.createTopic({ name: `while-${id}`, partitions: 1, replicationFactor: 1 });
      await waitForEvent(`while-${id}`);
      cluster.heal(id);
      await cluster.ready();
    }
    stop.abort();
    await expect(reading).rejects.toMatchObject({ code: 'CANCELLED' });
    const revisions = events.map(({ revision }) => revision);
    expect(revisions).toEqual([...revisions].sort((a, b) => a - b));
    const texts = events.map(({ revision, sequence, kind }) => `${revision} ${sequence} ${kind}`);
    expect(new Set(texts).size).toBe(texts.length);
  });

  it('survives a controller failover and records the reason for the election', async () => {
    await using cluster = await startDevCluster({ nodes: 3, settings: { 'session-ms': '600' } });
    await using hw = await connect({ brokers: cluster.brokers });
    await hw.admin.createTopic({ name: 'before', partitions: 1, replicationFactor: 3 });
    // A killed controller may lose its most recent events, so add some expendable ones.
    for (let last = 0; last < 10; last++)
      await hw.admin.createTopic({ name: `last-${last}`, partitions: 1, replicationFactor: 1 });
    const { controller = 0 } = await hw.admin.describeCluster();
    await cluster.kill(controller);
    await hw.admin.createTopic({ name: 'after', partitions: 1, replicationFactor: 2 });
    const events = await Array.fromAsync(hw.admin.events());
    const subjects = events.map(({ kind, subject }) => `${kind} ${subject}`);
    for (const id of [1, 2, 3]) expect(subjects).toContain(`broker-registered broker ${id}`);
    expect(subjects).toContain('topic-created before');
    expect(subjects).toContain('topic-created after');
    const elections = events.filter(({ kind }) => kind === 'controller-elected');
    expect(elections.length).toBeGreaterThan(1);
    expect(elections.at(-1)).toMatchObject({
      reason: 'the previous active controller stopped responding',
      details: expect.objectContaining({ former: String(controller) }) as unknown,
    });
    const sequences = events.map(({ sequence }) => sequence);
    expect(sequences).toEqual([...sequences].sort((a, b) => a - b));
    expect(new Set(sequences).size).toBe(sequences.length);
  });
});
