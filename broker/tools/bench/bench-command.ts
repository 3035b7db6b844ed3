/** `highwater bench`: measures what each acks level costs, on one cluster or beside Kafka. */
import { writeFileSync } from 'node:fs';
import { type Command, type CommandContext, exitCodes } from '../../../client/cli/command.ts';
import { clusterOptions } from '../../../client/cli/connection.ts';
import { kafkaConnectOptions, kafkaOptions } from '../../../client/cli/kafka-connection.ts';
import { sharedNow } from '../../../client/cli/load/open-loop.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { whenAborted } from '../../../proto/runtime/abort.ts';
import { packageVersion } from '../../../proto/runtime/node/package-files.ts';
import { type BenchCluster, kafkaCluster } from './clusters.ts';
import { describeMachine, type MachineFacts } from './machine.ts';
import { parsePlan, planOptions } from './plan.ts';
import { checkReportPath, reportPage } from './report.ts';
import { type BenchResult, resultFormat, type Scenario, summarize } from './result.ts';
import { Runner } from './runner.ts';
import { Sampler } from './sampler.ts';
import { type SetUp, withSetUp } from './set-up.ts';
import { describeRun, formatTable, resultTable } from './table.ts';
import { findWarnings } from './warnings.ts';

export const benchCommand: Command = {
  options: [
    { name: 'report', value: 'FILE', description: 'Also write a self-contained HTML report.' },
    ...planOptions,
    { name: 'own-cluster', description: 'Start a cluster for the run, even if one is running.' },
    {
      name: 'data',
      value: 'DIR',
      description: 'Where that cluster keeps its data until the end. Implies --own-cluster.',
    },
    {
      name: 'kafka',
      value: 'HOST:PORT,…',
      description: "Also measure this Kafka-compatible cluster. Both then get Kafka's protocol.",
    },
    ...kafkaOptions('kafka'),
    ...clusterOptions,
  ],
  examples: [
    'highwater bench --report bench.html',
    'highwater bench --workload awaited,keyed --acks all --json > result.json',
    'highwater bench --record-bytes 100,1KiB,16KiB --acks all --flush ack',
    'highwater bench --fault slow-follower,kill-leader --report faults.html',
    'highwater bench --kafka kafka-1:9092 --brokers highwater-1:9092 --warm-up 5m',
  ],
  async run(context) {
    const plan = parsePlan(context);
    const report = context.option('report');
    if (report !== undefined) checkReportPath(report);
    const machine = describeMachine();
    const peer = await findKafka(context);
    if (peer === 'unreachable') return exitCodes.unreachable;
    const result = await withSetUp(context, plan, peer, (setUp) =>
      measure(context, setUp, machine),
    );
    if (context.signal.aborted) return exitCodes.interrupted;
    await printResult(context, result);
    if (report !== undefined) {
      writeFileSync(report, reportPage([{ name: '', result }], resultTable(result)));
      context.output.note(`Wrote the report to ${report}`);
    }
    return result.valid ? exitCodes.ok : exitCodes.checkFailed;
  },
};

async function findKafka(
  context: CommandContext,
): Promise<BenchCluster | 'unreachable' | undefined> {
  const options = await kafkaConnectOptions(context, 'kafka');
  try {
    return options && (await kafkaCluster(options, context.signal));
  } catch (caught) {
    const { code, message } = HighwaterError.from(caught);
    if (code !== 'CONNECTION_LOST' || context.signal.aborted) throw caught;
    context.output.note(`highwater bench: --kafka: ${message} [${code}]`);
    context.output.note(
      message.includes('cannot connect')
        ? 'Check that a broker listens at that address.'
        : 'The broker may require TLS (--kafka-tls) or a user (--kafka-user).',
    );
    return 'unreachable';
  }
}

async function measure(
  { output, signal }: CommandContext,
  { clusters, scenarios, settings, client, local }: SetUp,
  facts: MachineFacts,
): Promise<BenchResult> {
  const [startedAt, startMs] = [new Date().toISOString(), sharedNow()];
  const samplers = new Map(
    clusters.map((cluster) => [
      cluster.facts.name,
      new Sampler({ cluster, settings, startMs, client, local }),
    ]),
  );
  const assigned = scenarios.flatMap((scenario): [Scenario, Sampler][] => {
    const sampler = samplers.get(scenario.cluster);
    return sampler ? [[scenario, sampler]] : [];
  });
  const runner = new Runner(new Map(assigned), settings, output);
  const errors: string[] = [];
  try {
    const failure = await Promise.race([runner.run(), whenAborted(signal)]);
    if (failure !== undefined) errors.push(failure);
  } finally {
    output.status('');
    if (signal.aborted) output.note('Stopping, and removing what the benchmark has written');
    for (const [name, sampler] of samplers) {
      const left = (await sampler.close()).join(', ');
      if (left !== '') output.note(`Warning: could not delete these topics from ${name}: ${left}`);
    }
  }
  const rows = runner.rows
    .filter(({ samples }) => samples.length > 0)
    .map(({ scenario, samples }) => ({
      scenario,
      summary: summarize({ scenario, samples }),
      samples,
    }));
  const run = {
    settings,
    clusters: clusters.map((cluster) => cluster.facts),
    machine: { ...facts, ...local?.disk },
    rows,
  };
  return {
    format: resultFormat,
    version: packageVersion(),
    startedAt,
    seconds: (sharedNow() - startMs) / 1_000,
    valid: errors.length === 0,
    errors,
    // The sample that failed would raise false ones.
    warnings: findWarnings(errors.length === 0 ? run : { ...run, rows: [] }),
    ...run,
  };
}

async function printResult({ output }: CommandContext, result: BenchResult): Promise<void> {
  if (output.isJson) await output.write(`${JSON.stringify(result)}\n`);
  if (result.rows.length > 0)
    output.print(`\n${describeRun(result)}\n\n${formatTable(resultTable(result))}\n`);
  for (const warning of result.warnings) output.note(`Warning: ${warning}`);
  for (const error of result.errors) output.note(`The run is invalid: ${error}`);
}
