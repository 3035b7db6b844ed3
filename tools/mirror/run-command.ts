/** `highwater mirror run`. */

import { createHash } from 'node:crypto';
import { hostname } from 'node:os';
import { createHttpServer } from '../../broker/listeners/http/http-server.ts';
import { MetricsRegistry } from '../../broker/metrics/registry.ts';
import { isHostPort } from '../../client/validation.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import { parseAddress } from '../../proto/model/network/host-port.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { silentLogger } from '../../proto/runtime/logger.ts';
import { durationOption, parseInteger } from '../lib/command-line/arguments.ts';
import {
  type Command,
  type CommandContext,
  exitCodes,
  UsageError,
} from '../lib/command-line/command.ts';
import { plural } from '../lib/command-line/output.ts';
import { toBaseUnit } from '../lib/command-line/units.ts';
import type { Clusters } from './clusters.ts';
import {
  groupsOption,
  lockPrefix,
  type MirrorClaim,
  mirrorOptions,
  newTopicOptions,
  parseTopicChoices,
  printAll,
  requireOptions,
  withClusters,
} from './command-support.ts';
import { Mirror, type MirrorOptions } from './mirror.ts';
import type { Skip } from './partition-copy.ts';

export const mirrorRunCommand: Command = {
  options: mirrorOptions(
    'Required.',
    groupsOption,
    {
      name: 'acls',
      description:
        'Also copy the ACLs that concern these topics, each before the records that it protects.',
    },
    ...newTopicOptions,
    {
      name: 'rate',
      value: 'SIZE',
      description: 'Read at most this much per second, such as 50MB.',
    },
    {
      name: 'skip',
      value: 'TOPIC/N@OFFSET',
      repeated: true,
      description:
        'Do without the records at which a partition has stopped, at one offset or from FIRST-LAST. Repeatable.',
    },
    {
      name: 'interval',
      value: 'DURATION',
      description: 'How often to look for new topics, and to copy group offsets.',
      default: '5s',
    },
    {
      name: 'metrics-listen',
      value: 'HOST:PORT',
      description: 'Serve Prometheus metrics at /metrics, without authentication.',
    },
  ),
  examples: [
    "highwater mirror run --from kafka-1:9092 --topics 'shop.*'",
    "highwater mirror run --from kafka-1:9093 --from-tls --from-user mirror --topics '.*' --acls --rate 50MB",
  ],
  isService: true,
  run: runMirror,
};

/** What the progress report and the metrics read. It changes when the lock is gained or lost. */
interface Running {
  mirror?: Mirror | undefined;
}

const progressMs = 10_000;
const watchMs = 500;

async function runMirror(context: CommandContext): Promise<number> {
  requireOptions(context, 'from', 'topics');
  const options = parseOptions(context);
  const running: Running = {};
  await using _metrics = await serveMetrics(context, running);
  return await withClusters(context, async (open) => {
    const clusters = open();
    const selection = ['topics', 'exclude'].map((name) => context.option(name)).join(' ');
    const lockName =
      lockPrefix(await clusters.identify()) +
      createHash('sha256').update(selection).digest('hex').slice(0, 12);
    if (options.copiesAcls) await requireEnforcedAcls(clusters);
    if (!(await checkSelection(context, clusters))) return exitCodes.failed;
    using _progress = reportProgress(context, clusters.clock, running);
    for (;;) {
      await using lock = await acquire(context, clusters, lockName);
      context.output.note(`Mirroring ${context.option('topics')} from ${context.option('from')}.`);
      running.mirror = new Mirror(open(AbortSignal.any([context.signal, lock.signal])), options);
      const failure = await running.mirror
        .run()
        .catch((caught: unknown) => HighwaterError.from(caught));
      running.mirror = undefined;
      if (failure === undefined) break;
      if (context.signal.aborted || !lock.signal.aborted) throw failure;
    }
    context.output.result('Every topic has been promoted, so the mirror has ended.', {
      ended: true,
    });
    return exitCodes.ok;
  });
}

function parseOptions(context: CommandContext): MirrorOptions {
  const { output } = context;
  const rate = context.option('rate');
  const warned = new Set<string>();
  return {
    ...parseTopicChoices(context),
    skips: context.options('skip').map(parseSkip),
    intervalMs: Math.max(100, durationOption(context, 'interval') ?? 0),
    bytesPerSecond:
      rate === undefined
        ? Infinity
        : parseInteger(toBaseUnit(rate, 'bytes', '--rate'), '--rate', 1_000),
    copiesAcls: context.has('acls'),
    note: (line) => output.note(line),
    warn(warning) {
      if (!warned.has(warning)) printAll(context, 'Warning', [warning]);
      warned.add(warning);
    },
  };
}

function parseSkip(text: string): Skip {
  const [, partition, from, to = from] = /^([^/]+\/\d+)@(\d+)(?:-(\d+))?$/.exec(text) ?? [];
  if (partition !== undefined) return { partition, from: Number(from), to: Number(to) };
  throw new UsageError(
    `--skip ${JSON.stringify(text)}: expected a place such as orders/0@1200, or a range such as orders/0@0-5000`,
  );
}

async function requireEnforcedAcls({ client, signal }: Clusters): Promise<void> {
  if (await client.admin.acls.areEnforced({ signal })) return;
  throw new HighwaterError(
    'INVALID_CONFIG',
    'this cluster does not enforce ACLs, so anyone could read the copied records; turn on authentication, or leave out --acls',
  );
}

/** Resolves to false if topics are selected, but none can be copied. */
async function checkSelection(context: CommandContext, clusters: Clusters): Promise<boolean> {
  const pairs = await clusters.survey();
  const problems = pairs.flatMap((pair) => (pair.state === 'stopped' ? pair.problem : []));
  if (pairs.length === 0)
    context.output.note(
      'No topic of the source matches --topics yet, or this user may describe none. Waiting for one.',
    );
  if (pairs.length === 0 || problems.length < pairs.length) return true;
  printAll(context, 'Problem', problems);
  return false;
}

async function acquire(context: CommandContext, { client }: Clusters, name: string) {
  const { output, signal } = context;
  const claim: MirrorClaim = { process: `process ${process.pid} on ${hostname()}` };
  const full = JSON.stringify({
    ...claim,
    topics: context.option('topics'),
    exclude: context.option('exclude'),
  });
  const value = Buffer.byteLength(full) <= limits.maxLockValueBytes ? full : JSON.stringify(claim);
  const free = await client.tryLock(name, { value, signal });
  if (free !== undefined) return free;
  output.note(
    'Another mirror is copying these topics, or has just stopped. Standing by to take over.',
  );
  const lock = await client.lock(name, { value, signal });
  output.note('Taking over.');
  return lock;
}

/** Prints each new problem, and a line of progress now and then. */
function reportProgress(context: CommandContext, clock: Clock, running: Running): Disposable {
  let reported = new Set<string>();
  let last = { atMs: clock.now(), bytes: 0 };
  const report = (mirror: Mirror): void => {
    const { problems, partitions, copiedBytes, missedOffsets } = mirror;
    printAll(
      context,
      'Problem',
      problems.filter((problem) => !reported.has(problem)),
    );
    reported = new Set(problems);
    const elapsedMs = clock.now() - last.atMs;
    if (elapsedMs < progressMs) return;
    const bytesPerSecond = Math.round((Math.max(0, copiedBytes - last.bytes) * 1_000) / elapsedMs);
    const lag = partitions.reduce((sum, copy) => sum + (copy.lag ?? 0), 0);
    last = { atMs: clock.now(), bytes: copiedBytes };
    const trouble = problems.length === 0 ? '' : `, with ${plural(problems.length, 'problem')}`;
    const offsetsAwait = mirror.offsetsAgeMs > progressMs ? mirror.offsetsAwait : undefined;
    const wait =
      offsetsAwait === undefined ? '' : ` Group offsets wait for the records of ${offsetsAwait}.`;
    const missed =
      missedOffsets === 0
        ? ''
        : ` The source has deleted ${plural(missedOffsets, 'offset')} uncopied.`;
    context.output.result(
      `Copying ${plural(partitions.length, 'partition')} at ${(bytesPerSecond / 1e6).toFixed(1)} MB/s, ${plural(lag, 'offset')} behind${trouble}.${missed}${wait}`,
      {
        partitions: partitions.length,
        bytesPerSecond,
        lag,
        problems: problems.length,
        missedOffsets,
        offsetsAwait,
      },
    );
  };
  const onTimer = (): void => {
    timer = clock.after(watchMs, onTimer);
    if (running.mirror !== undefined) report(running.mirror);
  };
  let timer = clock.after(watchMs, onTimer);
  return { [Symbol.dispose]: () => timer.cancel() };
}

async function serveMetrics(
  context: CommandContext,
  running: Running,
): Promise<AsyncDisposable | undefined> {
  const address = context.option('metrics-listen');
  if (address === undefined) return undefined;
  if (!isHostPort(address))
    throw new UsageError(`--metrics-listen ${JSON.stringify(address)}: expected host:port`);
  const registry = new MetricsRegistry();
  registry.gauge(
    'highwater_mirror_active',
    '1 while this process copies, and 0 while it stands by.',
    () => Number(running.mirror !== undefined),
  );
  registry.gauge(
    'highwater_mirror_problems',
    'Partitions, topics and steps that are stopped or failing.',
    () => running.mirror?.problems.length ?? 0,
  );
  registry.counter(
    'highwater_mirror_copied_bytes_total',
    'Bytes appended to this cluster.',
    () => running.mirror?.copiedBytes ?? 0,
  );
  registry.counter(
    'highwater_mirror_missed_offsets_total',
    'Offsets that the source deleted before they were copied.',
    () => running.mirror?.missedOffsets ?? 0,
  );
  registry.gauge(
    'highwater_mirror_lag_records',
    "Offsets between the mirror's end and the last known end of the source.",
    () =>
      (running.mirror?.partitions ?? []).flatMap(({ target: { topic, partition }, lag }) =>
        lag === undefined ? [] : [[{ topic, partition }, lag] as const],
      ),
  );
  registry.gauge(
    'highwater_mirror_group_offsets_age_seconds',
    'Age of the group offsets that were last copied.',
    () => {
      const ageMs = running.mirror?.offsetsAgeMs;
      return ageMs === undefined ? [] : ageMs / 1_000;
    },
  );
  const server = createHttpServer(silentLogger);
  server.route('/metrics', async (_request, response) => {
    const text = await registry.render();
    response
      .writeHead(200, { 'content-type': 'text/plain; version=0.0.4; charset=utf-8' })
      .end(text);
  });
  const { host, port } = parseAddress(address);
  await server.listen(host, port);
  return { [Symbol.asyncDispose]: () => server.close() };
}
