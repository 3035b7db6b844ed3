/** `highwater cluster describe|reassign|features|events`. */

import type { BrokerInfo } from '../../../client/admin/cluster-admin.ts';
import type { RoundTrip } from '../../../client/admin/health.ts';
import { eventKinds } from '../../../proto/model/cluster/events.ts';
import { featureLevels } from '../../../proto/model/cluster/feature-levels.ts';
import {
  choiceOption,
  integerOption,
  parseInteger,
  parseNodeList,
  partitionArgument,
} from '../../lib/command-line/arguments.ts';
import { type Command, exitCodes, UsageError } from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import type { Output, Row } from '../../lib/command-line/output.ts';
import { warnIfStale } from '../../lib/command-line/progress.ts';

export const clusterDescribeCommand: Command = {
  options: clusterOptions,
  examples: ['highwater cluster describe', 'highwater cluster describe --json'],
  run: (context) =>
    withClient(context, async (client) => {
      const { output } = context;
      const health = await client.admin.health({ signal: context.signal });
      const { brokers, voters, ...lastKnown } = health.cluster;
      const isKnown = health.status !== 'unknown';
      if (!isKnown) warnIfStale(output, 'cluster', undefined);
      // JSON omits an unknown number, so that the field never changes its type.
      const unknown = output.isJson ? undefined : 'unknown';
      const masked = {
        controller: unknown,
        offlinePartitions: unknown,
        underReplicatedPartitions: unknown,
        underMinIsrPartitions: unknown,
        colocatedPartitions: unknown,
        displacedPartitions: unknown,
        poorlySpreadPartitions: unknown,
      };
      const cluster = { health: health.status, ...lastKnown, ...(isKnown ? {} : masked) };
      if (output.isJson) {
        output.value({
          ...cluster,
          brokers: brokers.map(({ nodeId }) => nodeId),
          voters: voters.map(({ nodeId }) => nodeId),
        });
      } else output.value(cluster);
      output.print('');
      const machine = brokers.some((broker) => broker.machine !== undefined)
        ? (['machine'] as const)
        : [];
      const degraded =
        isKnown && brokers.some((broker) => broker.degraded !== undefined)
          ? (['degraded', 'probationMs'] as const)
          : [];
      output.rows(
        ['nodeId', 'address', 'rack', ...machine, 'state', ...degraded, 'leaders', 'replicas'],
        brokers.map((broker) => ({ ...broker, state: isKnown ? broker.state : 'unknown' })),
      );
      output.print('');
      output.rows(
        ['voter', 'address', 'status', 'isActive', 'isLearner'],
        health.voters.map(({ nodeId, ...voter }) => ({ voter: nodeId, ...voter })),
      );
      if (!isKnown) return exitCodes.unreachable;
      printRoundTrips(output, health.roundTrips);
      suggestSpread(output, brokers);
      return exitCodes.ok;
    }),
};

/** Prints a matrix, or with `--json` one line per direction. */
function printRoundTrips(output: Output, roundTrips: readonly RoundTrip[]): void {
  if (roundTrips.length === 0) return;
  if (output.isJson)
    return output.rows(
      [],
      roundTrips.map((each) => ({ ...each })),
    );
  const nodes = [...new Set(roundTrips.flatMap(({ from, to }) => [from, to]))].sort(
    (a, b) => a - b,
  );
  const rows = nodes.map((node): Row => {
    const cells = roundTrips
      .filter(({ from }) => from === node)
      .map(({ to, roundTripMs }) => [`to ${to}`, `${roundTripMs.toFixed(1)} ms`] as const);
    return { roundTrip: `from ${node}`, ...Object.fromEntries(cells) };
  });
  output.print('');
  output.rows(['roundTrip', ...nodes.map((node) => `to ${node}`)], rows);
}

/** A new broker gets replicas of new topics automatically, but of existing ones only on request. */
function suggestSpread(output: Output, brokers: readonly BrokerInfo[]): void {
  const hasMovableReplicas = brokers.some(({ replicas }) => replicas > 1);
  const empty = brokers.filter(({ state, replicas }) => state === 'active' && replicas === 0);
  if (!hasMovableReplicas || empty.length === 0) return;
  const nodes = empty.map(({ nodeId }) => nodeId).join(', ');
  output.print('');
  const subject = empty.length === 1 ? `Node ${nodes} has` : `Nodes ${nodes} have`;
  output.print(`${subject} no replicas yet. Run "highwater cluster spread" to rebalance.`);
}

export const clusterReassignCommand: Command = {
  positionals: ['<topic/partition>', '[nodes]'],
  options: [
    { name: 'cancel', description: 'Cancel the reassignment in progress.' },
    {
      name: 'force',
      description:
        'Delete replicas without verifying one that remains. This can lose damaged records.',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater cluster reassign orders/3 2,3,4',
    'highwater cluster reassign orders/3 --cancel',
  ],
  run: (context) =>
    withClient(context, async (client) => {
      const target = partitionArgument(context);
      const nodes = context.positionals[1];
      if ((nodes === undefined) !== context.has('cancel'))
        throw new UsageError(
          'specify either the target nodes (preferred leader first) or --cancel',
        );
      const force = context.has('force');
      if (force && nodes === undefined)
        throw new UsageError('--force cannot be combined with --cancel');
      const replicas = nodes === undefined ? [] : parseNodeList(nodes, 'nodes');
      await client.admin.reassignPartition(target, replicas, { force, signal: context.signal });
      const outcome = nodes === undefined ? 'cancelled' : 'started';
      context.output.print(`${target.topic}/${target.partition}: reassignment ${outcome}`);
      return exitCodes.ok;
    }),
};

export const clusterFeaturesCommand: Command = {
  positionals: ['[finalize]', '[level]'],
  options: clusterOptions,
  examples: ['highwater cluster features', 'highwater cluster features finalize'],
  run: (context) =>
    withClient(context, async (client) => {
      const [action, level] = context.positionals;
      const limits = { signal: context.signal };
      if (action === undefined) {
        const { featureLevel } = await client.admin.describeCluster(limits);
        context.output.result(`The cluster is at feature level ${featureLevel}.`, { featureLevel });
        suggestFinalizing(context.output, featureLevel);
        return exitCodes.ok;
      }
      if (action !== 'finalize')
        throw new UsageError(
          `unknown action "${action}": expected "finalize [level]" or no arguments`,
        );
      const targetLevel = level === undefined ? 0 : parseInteger(level, 'level', 1);
      const result = await client.admin.finalizeFeatures(targetLevel, limits);
      context.output.result(`Feature level ${result.level} is finalized.`, {
        featureLevel: result.level,
      });
      if (result.blockedReason !== undefined)
        context.output.note(
          `Some nodes support a higher feature level, but ${result.blockedReason}.`,
        );
      else suggestFinalizing(context.output, result.level);
      return exitCodes.ok;
    }),
};

/** Some fixes stay off until then, and nothing else reminds an operator after an upgrade. */
function suggestFinalizing(output: Output, level: number): void {
  const { maxFeatureLevel } = featureLevels;
  if (level < maxFeatureLevel)
    output.note(
      `This version supports level ${maxFeatureLevel}. Once every node runs it, run "highwater cluster features finalize".`,
    );
}

export const clusterEventsCommand: Command = {
  options: [
    { name: 'follow', short: 'f', description: 'Keep printing new events as they occur.' },
    { name: 'from', value: 'SEQUENCE', description: 'Start at this sequence number.' },
    {
      name: 'kind',
      value: 'KIND',
      description: 'Show only events of this kind, such as leader-elected.',
    },
    {
      name: 'subject',
      value: 'SUBJECT',
      description: 'Show only events about this subject, such as orders/3.',
    },
    ...clusterOptions,
  ],
  examples: ['highwater cluster events', 'highwater cluster events --follow --kind isr-changed'],
  run: (context) => {
    const kind = choiceOption(context, 'kind', eventKinds);
    return withClient(context, async (client) => {
      const { output } = context;
      const subject = context.option('subject');
      const events = client.admin.events({
        follow: context.has('follow'),
        fromSequence: integerOption(context, 'from', 0) ?? 0,
        signal: context.signal,
        ...(kind === undefined ? {} : { kind }),
        ...(subject === undefined ? {} : { subject }),
      });
      for await (const { details, timestampMs, ...event } of events) {
        const time = new Date(timestampMs).toISOString();
        if (output.isJson) output.value({ time, ...event, details: Object.entries(details) });
        else output.print(`${time}  ${event.kind}  ${event.subject}: ${event.reason}`);
      }
      return exitCodes.ok;
    });
  },
};
