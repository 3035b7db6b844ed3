/**
 * Freezes a lock holder past its TTL, lets another take over, and wakes the first just before a
 * write. Runs once without a guard and once with one, and judges both by the log.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import type { Client } from '../../../client/index.ts';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { formatMs } from '../recorder/wording.ts';
import type { Lesson } from './harness/lesson.ts';
import type { LessonCluster } from './harness/lesson-cluster.ts';
import type { Stage } from './harness/stage.ts';

interface Invoice {
  readonly worker: string;
  readonly number: number;
}

const ttlMs = 2_000;

export const fencingLesson: Lesson = {
  takeaway:
    'A holder cannot know that it still has a lock when its write arrives. Only the storage can check that, with a token that rises with every holder.',
  async play(stage) {
    const { story, claims } = stage;
    const cluster = await stage.cluster();

    story.chapter('Two workers number invoices. A lock is meant to let only one of them write.');
    const unguarded = await takeOver(stage, cluster, 'unguarded');
    story.explain(
      'Worker A checked its lock and was frozen just after. A garbage collection, a migrating virtual machine or a delayed packet has the same effect, and no TTL rules it out.',
    );

    story.chapter("The same again, but every write carries the lock's fencing token as a guard.");
    const guarded = await takeOver(stage, cluster, 'guarded');
    story.explain(
      "Worker B's fence made the partition leader verify the new token with the lock's coordinator. Since then, the leader refuses every lower token.",
    );

    claims.equals(
      'Without a guard, the log has {invoice} out of order.',
      countOutOfOrder(unguarded.log),
      1,
    );
    claims.equals(
      'With a guard, the log has {invoice} out of order.',
      countOutOfOrder(guarded.log),
      0,
    );
    claims.equals('The guarded log is complete: {}.', formatLog(guarded.log), 'A1 A2 B3 B4');
    claims.equals('The broker refused the late write with {}.', guarded.lateWrite, 'LOCK_LOST');
  },
};

/** Plays the takeover on a new topic, with a lock of the same name. */
async function takeOver(stage: Stage, cluster: LessonCluster, topic: 'guarded' | 'unguarded') {
  const { story } = stage;
  const { client, processes } = cluster;
  await client.admin.createTopic({ name: topic, partitions: 1, replicationFactor: 3 });
  cluster.recorder.focus({ [`${topic}/0`]: '' });
  const program = packagePath('dist/tools/demo/lessons/fencing-worker.js');
  const worker = fork(program, [topic, String(ttlMs), ...processes.brokers], { execArgv: [] });
  stage.onClose(() => {
    worker.kill('SIGKILL');
    return Promise.resolve();
  });
  const exited = new AbortController();
  worker.once('exit', () => exited.abort());
  const nextMessage = async () =>
    String((await once(worker, 'message', { signal: exited.signal }))[0]);

  story.step(
    `Worker A holds the lock with token ${await nextMessage()} and writes invoices 1 and 2.`,
  );
  worker.kill('SIGSTOP');
  story.act(
    'fault',
    `A is about to write invoice 3 when it is frozen (SIGSTOP). Its TTL is ${formatMs(ttlMs)}.`,
  );

  await using lock = await client.lock(topic);
  if (topic === 'guarded') await lock.fence(topic);
  const last = (await readLog(client, topic)).at(-1)?.number ?? 0;
  const records = [last + 1, last + 2].map((number) => ({
    topic,
    key: 'B',
    value: String(number),
  }));
  await cluster.producer().sendBatch(records, topic === 'guarded' ? { guard: lock } : {});
  story.step(
    `The lock expires. Worker B gets token ${lock.token}, reads the log and writes invoices ${last + 1} and ${last + 2}.`,
  );

  worker.send('continue');
  worker.kill('SIGCONT');
  const lateWrite = await nextMessage();
  const log = await readLog(client, topic);
  story.observe(
    `A wakes up and writes invoice 3. The result is "${lateWrite}", and the log reads ${formatLog(log)}.`,
  );
  return { log, lateWrite };
}

async function readLog(client: Client, topic: string): Promise<Invoice[]> {
  const log: Invoice[] = [];
  for await (const record of client.reader({
    topic,
    from: 'earliest',
    follow: false,
    level: 'linearizable',
  }))
    log.push({ worker: String(record.key), number: Number(record.text()) });
  return log;
}

function countOutOfOrder(log: readonly Invoice[]): number {
  return log.filter(({ number }, index) => number <= (log[index - 1]?.number ?? 0)).length;
}

function formatLog(log: readonly Invoice[]): string {
  return log.map(({ worker, number }) => `${worker}${number}`).join(' ');
}
