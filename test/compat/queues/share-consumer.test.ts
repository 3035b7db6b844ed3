/** Kafka's Java share consumer on a queue that an operator pauses and limits. */
import { createInterface } from 'node:readline';
import { expect, it } from 'vitest';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { withCluster } from '../../support/with-cluster.ts';
import { patience } from '../groups/members.ts';
import { Java, skipWithout } from '../toolchains.ts';

const name = 'mail';
const partitions = 3;
const jobs = 60;
const perSecond = 20;

it('a Kafka share consumer obeys pause and rate', async (context) => {
  skipWithout(context, 'javac', 'mvn');
  const java = await Java.install(packagePath('docs/examples/kafka/java/pom.xml'));
  await withCluster({}, async ({ cluster, client }) => {
    const { admin } = client;
    await admin.createTopic({ name, partitions });
    await admin.createQueue({ name, topics: [name] });
    const producer = client.producer();
    const send = (length: number) =>
      producer.sendBatch(
        Array.from({ length }, (_, n) => ({
          topic: name,
          partition: n % partitions,
          value: 'job',
        })),
      );
    const program = packagePath('test/compat/queues/ShareWorker.java');
    const worker = java.spawn(program, cluster.brokers.join(), name);
    context.onTestFinished(() => void worker.kill('SIGKILL'));
    worker.stderr.pipe(process.stderr);
    let [polls, received] = [0, 0];
    createInterface(worker.stdout).on('line', (count) => {
      polls++;
      received += Number(count);
    });
    await send(partitions);
    await expect.poll(() => received, patience).toBe(partitions);

    await admin.pauseQueue(name);
    await send(jobs);
    await admin.alterQueue(name, { rate: { limit: perSecond } });
    const pollsBefore = polls;
    await expect.poll(() => polls, patience).toBeGreaterThan(pollsBefore + 15);
    expect(received).toBe(partitions);

    const resumedAtMs = performance.now();
    await admin.resumeQueue(name);
    await expect.poll(() => received, patience).toBe(partitions + jobs);
    // A slow machine only takes longer. Each partition may start with one unused turn.
    const spacingMs = 1_000 / perSecond;
    expect(performance.now() - resumedAtMs).toBeGreaterThan((jobs - 2 * partitions) * spacingMs);
  });
});
