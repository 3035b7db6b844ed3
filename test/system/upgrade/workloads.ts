/** The features that the chaos workloads leave out, each used by both versions. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect } from '../../../client/index.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { operator } from '../../faults/chaos/logins.ts';
import {
  createWorkloadTopic,
  type RunningWorkload,
  readFinalLog,
  type WorkloadContext,
} from '../../faults/chaos/workloads/optional-workload.ts';
import { settle } from '../../faults/chaos/workloads/progress.ts';
import { thisBuild } from '../../support/builds.ts';
import { auditSchedule, everySecond } from '../../support/schedule-audit.ts';
import { startCommand } from './mixed-cluster.ts';

const turnMs = 10_000;

/** An instance of each version takes its turn, and continues from the position that the other left. */
export async function startScheduleWorkload({
  cluster,
  client,
  otherBuild = thisBuild,
}: WorkloadContext): Promise<RunningWorkload> {
  const topic = 'beats';
  await createWorkloadTopic(client, topic, 1);
  const login = { brokers: cluster.brokers, connectTimeoutMs: 180_000, logger: false } as const;
  const finishing = new AbortController();
  let turns = 0;
  const takeTurns = async (): Promise<void> => {
    while (!finishing.signal.aborted) {
      const { library } = turns++ % 2 === 0 ? otherBuild : thisBuild;
      await using instance = await library.connect({ ...login, ...operator });
      await instance.schedule('beat', { ...everySecond, topic, ttlMs: 2_000 });
      await sleep(turnMs);
    }
  };
  const failure = takeTurns().then(
    () => [],
    (caught: unknown) => [String(caught)],
  );
  return {
    async finish() {
      const endMs = Date.now();
      const lagging = await settle('the schedule to catch up', async () =>
        (await auditSchedule(client, topic)).some((timeMs) => timeMs >= endMs),
      );
      finishing.abort();
      const violations = [...lagging, ...(await failure)];
      const { length } = await auditSchedule(client, topic);
      return { summary: `${length} occurrences in ${turns} turns`, violations };
    },
  };
}

/** The other version mirrors a topic throughout. This one then takes the mirror over, and promotes it. */
export async function startMirrorWorkload({
  cluster,
  client,
  otherBuild = thisBuild,
}: WorkloadContext): Promise<RunningWorkload> {
  const topic = 'mirrored';
  const source = await startDevCluster({ nodes: 1 });
  const origin = await connect({ brokers: source.brokers });
  await origin.admin.createTopic({ name: topic, partitions: 1, replicationFactor: 1 });
  const producer = origin.producer();
  const send = (): void => void producer.send({ topic, value: String(Date.now()) });
  const timer = setInterval(send, 100);
  const selection = `--from ${source.brokers.join(',')} --topics ${topic}`;
  const run = `mirror run ${selection} --replication-factor 3`;
  const first = startCommand(otherBuild, cluster, run);
  const read = async (from: Client): Promise<string[]> =>
    (await readFinalLog(from, topic)).map((record) => `${record.offset} ${record.text()}`);
  const violations = await settle('the first copy', async () => (await read(client)).length > 0);
  return {
    async finish() {
      await using _source = source;
      await using _origin = origin;
      if (!first.child.kill('SIGTERM')) violations.push(`the mirror exited early: ${first.output}`);
      await first.exited;
      const second = startCommand(thisBuild, cluster, run);
      try {
        clearInterval(timer);
        await producer.send({ topic, value: 'last' });
        const written = await read(origin);
        const isCopied = async () => (await read(client)).length >= written.length;
        violations.push(...(await settle('the mirror to catch up', isCopied)));
        await startCommand(thisBuild, cluster, `mirror promote ${selection}`).succeeded();
        if (String(await read(client)) !== String(written)) violations.push('the copy differs');
        await client.producer().send({ topic, value: 'promoted' });
        return { summary: `${written.length} records copied`, violations };
      } finally {
        second.child.kill('SIGKILL');
      }
    },
  };
}
