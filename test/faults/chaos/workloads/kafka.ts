/**
 * An idempotent producer and one consumer group per group protocol, all on librdkafka. It keeps
 * several batches in flight and retries each with its original sequence number, so a duplicate or a
 * reordering is the broker's fault. The Node clients assign sequence numbers anew on each attempt.
 * For each protocol, `KafkaCopiers` also copy the topic exactly once.
 */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Client } from '../../../../client/index.ts';
import { packagePath } from '../../../../proto/runtime/node/package-files.ts';
import { installPython } from '../../../compat/toolchains.ts';
import { applicationEnvironment } from '../logins.ts';
import { auditCopy, auditKafka, type KafkaEvent, type NumberedRecord } from './kafka-audit.ts';
import { KafkaCopiers } from './kafka-copiers.ts';
import {
  createWorkloadTopic,
  type RunningWorkload,
  readFinalLog,
  type WorkloadContext,
} from './optional-workload.ts';
import { Progress, settle } from './progress.ts';

const topic = 'kafka';
const partitions = 3;
/** Each group is named after its protocol. */
const groups = ['classic', 'consumer'];
/** Gives KIP-848 members the session timeout that the classic ones request. */
const groupSettings = { 'consumer.session.timeout.ms': 6000 };

export async function startKafkaWorkload({
  cluster,
  client,
}: WorkloadContext): Promise<RunningWorkload> {
  const python = await installPython(packagePath('docs/examples/kafka/python/requirements.txt'));
  await createWorkloadTopic(client, topic, partitions);
  // librdkafka does not retry leaving a group, so a fault can idle its partitions for a whole session.
  await client.groups.alter(`${topic}-consumer`, groupSettings);
  const program = packagePath('test/faults/chaos/workloads/kafka-clients.py');
  const child = spawn(
    python,
    [program, cluster.brokers.join(','), topic, String(partitions), ...groups],
    { stdio: ['pipe', 'pipe', 'inherit'], env: applicationEnvironment },
  );
  const events: KafkaEvent[] = [];
  const violations: string[] = [];
  const valuesRead = new Map(groups.map((group) => [group, new Set<number>()]));
  const progress = new Progress([
    'producer',
    ...groups.flatMap((group) => [`group ${group}`, `copiers ${group}`]),
  ]);
  const copiers = groups.map(
    (protocol) =>
      new KafkaCopiers({
        python,
        brokers: cluster.brokers,
        source: topic,
        protocol,
        onCommit: () => progress.mark(`copiers ${protocol}`),
      }),
  );
  child.once('exit', (code, signal) => {
    if (code !== 0) violations.push(`the clients exited with ${code ?? signal}`);
  });
  child.stdin.on('error', (error) => violations.push(String(error)));
  createInterface(child.stdout).on('line', (line) => {
    const event = JSON.parse(line) as KafkaEvent;
    events.push(event);
    if (event.kind === 'acknowledged') progress.mark('producer');
    if (event.kind === 'committed') progress.mark(`group ${event.group}`);
    if (event.kind === 'read') valuesRead.get(event.group)?.add(event.value);
  });
  for (const group of copiers) {
    await createWorkloadTopic(client, group.target, partitions);
    await client.groups.alter(group.target, groupSettings);
    group.start();
  }
  violations.push(...(await settle('the clients to start', () => progress.hasStarted)));

  const count = (wanted: KafkaEvent['kind']) => events.filter(({ kind }) => kind === wanted).length;
  return {
    async finish() {
      const activity = progress.report();
      violations.push(
        ...(await settle('each fault to make a zombie copier', () =>
          copiers.every(({ hasMadeZombies }) => hasMadeZombies),
        )),
      );
      for (const group of copiers) group.stopDisturbing();
      child.stdin.write('stop\n');
      violations.push(...(await settle('the producer to flush', () => count('flushed') > 0)));
      const sent = count('acknowledged');
      violations.push(
        ...(await settle('the groups to catch up', () =>
          valuesRead.values().every(({ size }) => size >= sent),
        )),
      );
      child.stdin.end();
      const log = await readNumbered(client, topic);
      const copyViolations = await Promise.all(
        copiers.map((group) => finishCopy(client, group, log)),
      );
      const timeouts = events.findLast((event) => event.kind === 'statistics')?.timeouts ?? 0;
      return {
        summary: `${sent} acknowledged, ${timeouts} producer requests timed out, ${count('read')} read, ${count('committed')} offset commits, ${count('assigned')} assignments${copiers.map(({ summary }) => summary).join('')}${activity.summary}`,
        violations: [
          ...violations,
          ...activity.violations,
          ...auditKafka(events, log, groups),
          ...copyViolations.flat(),
        ],
      };
    },
  };
}

/** Lets the copiers catch up, stops them and returns their violations. */
async function finishCopy(
  client: Client,
  copiers: KafkaCopiers,
  log: readonly NumberedRecord[],
): Promise<string[]> {
  let copy: NumberedRecord[] = [];
  const unsettled = await settle(`${copiers.target} to catch up`, async () => {
    copy = await readNumbered(client, copiers.target);
    return (
      new Set(copy.map(({ value }) => value)).size >= new Set(log.map(({ value }) => value)).size
    );
  });
  copiers.stop();
  return [...unsettled, ...copiers.violations, ...auditCopy(log, copy, copiers.target)];
}

async function readNumbered(client: Client, name: string): Promise<NumberedRecord[]> {
  return (await readFinalLog(client, name)).map((record) => ({
    partition: record.partition,
    offset: Number(record.offset),
    value: Number(record.text()),
  }));
}
