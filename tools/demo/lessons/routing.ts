/**
 * Shows that writes go to the leader and reads to any replica. A lagging replica serves stale data,
 * unless the reader's session token is ahead of it; then the read waits or uses another replica.
 */
import { type Client, type ReaderOptions, Session } from '../../../client/index.ts';
import { waitForLeader } from '../../testing/cluster-view.ts';
import { formatList, formatMs } from '../recorder/wording.ts';
import type { Lesson } from './harness/lesson.ts';
import type { LessonCluster } from './harness/lesson-cluster.ts';

const waitMs = 800;

export const routingLesson: Lesson = {
  takeaway:
    'A follower can serve stale data. A session token guarantees that you never read behind what you wrote or already saw. It is on by default, and can be passed between services as a string.',
  async play(stage) {
    const { story, claims } = stage;
    const cluster = await stage.cluster({ controllers: 1 });
    const { target, faults } = cluster;
    await cluster.createTopic({ 'replica.lag.time.max.ms': '500' });
    const leader = (await cluster.leader()).id;
    const [behind = 0, other = 0] = cluster.othersThan(leader);
    const dialled: string[] = [];
    const client = await cluster.clientThrough((address, purpose) => {
      dialled.push(`${purpose} to node ${nodeAt(cluster, address)}`);
      return address;
    });
    const nodesFor = (purpose: string): string[] => [
      ...new Set(dialled.filter((connection) => connection.startsWith(purpose))),
    ];

    story.chapter(`Node ${leader} leads. A client writes, and reads from node ${behind}.`);
    const session = new Session();
    const producer = cluster.producer({ session }, client);
    await producer.send({ ...target, value: 'old' });
    const fromFollower = await readNow(client, { ...target, readFrom: behind, session });
    story.observe(`The client opened these connections: ${formatList([...new Set(dialled)])}.`);
    claims.equals('Writes went only to the leader.', nodesFor('produce'), [
      `produce to node ${leader}`,
    ]);
    claims.equals('Reads went only to the chosen follower.', nodesFor('fetch'), [
      `fetch to node ${behind}`,
    ]);
    claims.equals('The follower serves the record.', fromFollower, ['old']);

    story.chapter(`Node ${behind} falls behind while newer records are written.`);
    await faults.blockReplication(leader, [behind]);
    await producer.send({ ...target, value: 'middle' }, { acks: 'leader' });
    await waitForLeader(cluster.client, target, 2);
    await producer.send({ ...target, value: 'new' });
    const stale = await readNow(client, { ...target, readFrom: behind, level: 'any' });
    story.step(
      `Without a token, a read from node ${behind} returns only "${stale.join(', ')}". That is stale.`,
    );
    const waiting = readNewest(client, { ...target, readFrom: behind, session });
    const early = await Promise.race([waiting, timeoutAfter(waitMs)]);
    story.step(
      `With the session token, the same read has returned ${early} after ${formatMs(waitMs)}.`,
    );
    const elsewhere = await readNewest(client, { ...target, readFrom: 'nearest', session });
    story.step(`The same read from any replica returns "${elsewhere}" immediately.`);
    story.explain(
      'Every acknowledgement and every read advances the session token (partition, epoch, offset). A replica that is behind the token waits until it has caught up, or the client switches to an in-sync replica.',
    );

    story.chapter('The follower catches up.');
    faults.healNetwork();
    const late = await waiting;
    story.step(`Node ${behind} has caught up and completes the waiting read: "${late}".`);
    await waitForLeader(cluster.client, target, 3);
    const all = await readNow(client, { ...target, readFrom: other, session });
    claims.equals('Without a token, the lagging replica returned only the old record.', stale, [
      'old',
    ]);
    claims.equals(
      'With the token, the read waited while the replica lagged.',
      early,
      'nothing yet',
    );
    claims.equals('The read returned the new record once the replica had caught up.', late, 'new');
    claims.equals('With the token, another replica returned the new record.', elsewhere, 'new');
    claims.equals('The partition holds all three records in order.', all, ['old', 'middle', 'new']);
  },
};

/** Reads the values that are currently available. */
async function readNow(client: Client, options: ReaderOptions): Promise<string[]> {
  const reader = client.reader({ session: new Session(), ...options, from: 'earliest' });
  const found: string[] = [];
  const reading = (async () => {
    for await (const { value } of reader) found.push(Buffer.from(value ?? '').toString());
  })();
  await reader.caughtUp();
  await reader.close();
  await reading;
  return found;
}

/** Waits for the record at offset 2. */
async function readNewest(client: Client, options: ReaderOptions): Promise<string> {
  const reader = client.reader({ ...options, from: { offset: 2n } });
  for await (const { value } of reader) return Buffer.from(value ?? '').toString();
  return 'nothing';
}

function timeoutAfter(ms: number): Promise<string> {
  return new Promise((resolve) => setTimeout(() => resolve('nothing yet'), ms));
}

function nodeAt(cluster: LessonCluster, address: string): number {
  return cluster.brokers.find(({ grpc }) => grpc === address)?.id ?? 0;
}
