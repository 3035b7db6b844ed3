/** A slow replica says nothing about a lesson's claim. */
import { expect, it } from 'vitest';
import { type Lesson, playLesson } from '../../../tools/demo/lessons/harness/lesson.ts';
import { Probes, verifyReplicas } from '../../../tools/demo/lessons/harness/probes.ts';

const lesson: Lesson = {
  takeaway: '',
  async play(stage) {
    const cluster = await stage.cluster({ controllers: 1 });
    await cluster.createTopic({ 'replica.lag.time.max.ms': 1_000 });
    const { id } = await cluster.leader();
    await cluster.faults.blockReplication(id, cluster.othersThan(id).slice(0, 1));
    const probes = new Probes(cluster);
    await probes.send(cluster.client, cluster.target, { acks: 'all' });
    await verifyReplicas(stage.claims, cluster, { probes });
  },
};

it('a lesson whose follower does not catch up runs out of time, instead of reporting a loss', async () => {
  const { verdict } = await playLesson(
    { name: 'test', title: 'Test', summary: 'A claim.', load: () => Promise.resolve(lesson) },
    {
      choices: {},
      print: () => undefined,
      style: { width: 200, hasColor: false },
      environment: {},
      signal: new AbortController().signal,
    },
  );
  expect(verdict.text).toMatch(/node \d to catch up with the leader/);
  expect(verdict.outcome).toBe('timed-out');
}, 90_000);
