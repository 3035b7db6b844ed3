/** Long jobs on real processes with default settings. */
import { setTimeout } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { until } from '../../../tools/testing/cluster-view.ts';
import { withCluster } from '../../support/with-cluster.ts';

const jobMs = 60_000;
const values = Array.from({ length: 9 }, (_, index) => String(index));

test.each(['SIGTERM', 'SIGKILL'] as const)(
  'a rolling restart with %s under 60-second jobs starts each job once',
  (signal) =>
    withCluster({}, async ({ cluster, client }) => {
      const { admin } = client;
      await admin.createTopic({ name: 'jobs', partitions: 3 });
      await admin.createQueue({ name: 'render', topics: ['jobs'], attempts: 1 });
      const started: string[] = [];
      const outcomes: Promise<unknown>[] = [];
      for (const worker of [client.queue('render'), client.queue('render')])
        void worker.run(
          (job) => {
            started.push(job.text());
            const work = setTimeout(jobMs, undefined, { signal: job.signal }).then(() => job.ack());
            outcomes.push(work);
            return work;
          },
          { concurrency: values.length },
        );
      await client
        .producer()
        .sendBatch(values.map((value, index) => ({ topic: 'jobs', partition: index % 3, value })));
      await until(
        async () => started.length,
        (count) => count >= values.length,
        'all jobs to start',
      );
      for (const node of cluster.nodes) {
        await node.kill(signal);
        node.start();
        await node.ready();
      }
      await Promise.all(outcomes);
      expect(started.sort()).toEqual(values);
      expect(await admin.describeQueue('render')).toMatchObject({ ready: 0, inFlight: 0, dead: 0 });
    }),
);
