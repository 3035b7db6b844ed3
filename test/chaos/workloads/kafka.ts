/**
 * An idempotent producer and one consumer group per group protocol, all on librdkafka. It keeps
 * several batches in flight and retries each with its original sequence number, so a duplicate or a
 * reordering is the broker's fault. The Node clients assign sequence numbers anew on each attempt.
 */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { installPython } from '../../compat/toolchains.ts';
import { auditKafka, type KafkaEvent } from './kafka-audit.ts';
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

export async function startKafkaWorkload({
  cluster,
  client,
}: WorkloadContext): Promise<RunningWorkload> {
  const python = await installPython(packagePath('docs/examples/kafka/python/requirements.txt'));
  await createWorkloadTopic(client, topic, partitions);
  const program = packagePath('test/chaos/workloads/kafka-clients.py');
  const child = spawn(
    python,
    [program, cluster.brokers.join(','), topic, String(partitions), ...groups],
    { stdio: ['pipe', 'pipe', 'inherit'] },
  );
  const events: KafkaEvent[] = [];
  const violations: string[] = [];
  const valuesRead = new Map(groups.map((group) => [group, new Set<number>()]));
  const progress = new Progress(['producer', ...groups.map((group) => `group ${group}`)]);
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
  violations.push(...(await settle('the clients to start', () => progress.hasStarted)));

  const count = (wanted: KafkaEvent['kind']) => events.filter(({ kind }) => kind === wanted).length;
  return {
    async finish() {
      const activity = progress.report();
      child.stdin.write('stop\n');
      violations.push(...(await settle('the producer to flush', () => count('flushed') > 0)));
      const sent = count('acknowledged');
      violations.push(
        ...(await settle('the groups to catch up', () =>
          [...valuesRead.values()].every(({ size }) => size >= sent),
        )),
      );
      child.stdin.end();
      const log = (await readFinalLog(client, topic)).map((record) => ({
        partition: record.partition,
        offset: Number(record.offset),
        value: Number(record.text()),
      }));
      const timeouts = events.findLast((event) => event.kind === 'statistics')?.timeouts ?? 0;
      return {
        summary: `${sent} acknowledged, ${timeouts} producer requests timed out, ${count('read')} read, ${count('committed')} offset commits, ${count('assigned')} assignments${activity.summary}`,
        violations: [...violations, ...activity.violations, ...auditKafka(events, log, groups)],
      };
    },
  };
}
