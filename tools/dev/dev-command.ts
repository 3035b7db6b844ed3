/** `highwater dev`: runs a local cluster with a web console that can inject faults. */
import { join, resolve } from 'node:path';
import { nodeSettings } from '../../broker/config/node-settings.ts';
import { nodeFileSystem } from '../../broker/storage/disk/node-file-system.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { whenAborted } from '../../proto/runtime/abort.ts';
import { parseBoundedInteger } from '../lib/command-line/arguments.ts';
import {
  type Command,
  type CommandContext,
  exitCodes,
  UsageError,
} from '../lib/command-line/command.ts';
import { defaultBrokers } from '../lib/command-line/default-brokers.ts';
import type { Output } from '../lib/command-line/output.ts';
import { configOption, parseSettings } from '../lib/command-line/settings.ts';
import { startDevCluster } from '../testing/dev-cluster.ts';
import { distanceWarnings } from '../testing/distance-warnings.ts';
import { ProcessNetwork } from '../testing/faults/process-network.ts';
import type { InProcessCluster } from '../testing/in-process-cluster.ts';
import { type DevLayout, devSettings } from '../testing/layout.ts';
import {
  Network,
  type NetworkDescription,
  type NetworkPreset,
  networkPresets,
  parseNetwork,
} from '../testing/network.ts';
import { ProcessNode } from '../testing/process-node.ts';
import {
  defaultClientPort,
  devLayout,
  devNodeCount,
  requirePort,
} from '../testing/saved-layout.ts';
import { InProcessControl, ProcessControl } from './cluster-control.ts';
import { type LessonHost, startConsoleProxy } from './console-proxy.ts';

const readyTimeoutMs = 60_000;

/** Without `lessons`, the web console has no Lessons page. */
export function createDevCommand(lessons?: LessonHost): Command {
  return {
    ...usage,
    run: (context) => (context.has('processes') ? runProcesses : runInProcess)(context, lessons),
  };
}

const usage: Omit<Command, 'run'> = {
  isService: true,
  options: [
    {
      name: 'nodes',
      short: 'n',
      value: 'COUNT',
      description: 'Number of nodes (default: 3, or the number already in --data).',
    },
    {
      name: 'port',
      short: 'p',
      value: 'PORT',
      description:
        'Client port of the first node. The other listeners use the ports after it (default: 9092 if free).',
    },
    { name: 'processes', description: 'Run each node in its own process.' },
    {
      name: 'data',
      value: 'DIR',
      description:
        'Data directory (default: ./data with --processes, otherwise a temporary directory that is removed on exit).',
    },
    {
      name: 'network',
      value: 'NAME',
      description: `Add round trips: ${Object.entries(networkPresets)
        .map(([name, { summary }]) => `${name} (${summary})`)
        .join(', ')}.`,
    },
    {
      name: 'link',
      value: 'LINK',
      repeated: true,
      description:
        'Change a link of that network, as in 1-3:80ms,jitter=5ms,bandwidth=10MB/s. An end is a node ID, "nodes" or "client". 1-to-3:40ms delays one direction. Repeatable.',
    },
    configOption('Change a setting on every node. "highwater server --help" lists them.'),
  ],
  examples: [
    'highwater dev',
    'highwater dev --processes --data ./data',
    'highwater dev --nodes 1',
    'highwater dev --network regions',
    'highwater dev --network zones --link 3-nodes:140ms --link client-nodes:20ms',
    'highwater dev --link nodes-nodes:300ms --config session-ms=3000',
  ],
};

async function runInProcess(context: CommandContext, lessons?: LessonHost): Promise<number> {
  const startMs = performance.now();
  await using cluster = await startInProcess(context);
  if (cluster === undefined) return exitCodes.ok;
  const proxy = await startConsoleProxy(new InProcessControl(cluster), cluster.consolePort, {
    brokers: cluster.brokers,
    lessons,
  }).catch((caught: unknown) => {
    const data = context.option('data');
    throw (
      portInUseError(caught, data === undefined ? 'a temporary directory' : resolve(data)) ?? caught
    );
  });
  printBanner(context, {
    consoleUrl: proxy.address,
    brokers: cluster.brokers,
    ms: performance.now() - startMs,
  });
  await whenAborted(context.signal);
  printStopping(context.output);
  await proxy.close();
  return exitCodes.ok;
}

/** Returns undefined if interrupted before the cluster is ready. */
async function startInProcess(context: CommandContext): Promise<InProcessCluster | undefined> {
  const count = nodeCount(context);
  const data = context.option('data');
  const network = readNetwork(context, data);
  const options = {
    ...(network === undefined ? {} : { network }),
    settings: readSettings(context),
    port: await firstPort(context, data),
    ...(count === undefined ? {} : { nodes: count }),
    ...(data === undefined ? {} : { data: resolve(data) }),
  };
  const timeout = AbortSignal.timeout(readyTimeoutMs);
  try {
    return await startDevCluster(options, AbortSignal.any([context.signal, timeout]), (message) =>
      context.output.note(message),
    );
  } catch (caught) {
    if (!['CANCELLED', 'CLOSED'].includes(HighwaterError.from(caught).code)) throw caught;
    if (!timeout.aborted) return undefined;
    throw new HighwaterError(
      'DEADLINE_EXCEEDED',
      `the nodes were not ready after 60 s; ${network === undefined ? '' : 'a --link may be too slow for them; '}if some have lost their data, choose another --data`,
    );
  }
}

async function runProcesses(context: CommandContext, lessons?: LessonHost): Promise<number> {
  const directory = resolve(context.option('data') ?? './data');
  const count = nodeCount(context);
  const network = new ProcessNetwork(
    readNetwork(context, directory),
    devNodeCount(directory, count),
  );
  const settings = readSettings(context);
  for (const warning of distanceWarnings(network, settings)) context.output.note(warning);
  const port = await firstPort(context, directory);
  const layout = await devLayout(directory, { count, port });
  const lock = await nodeFileSystem({}).lock(join(directory, 'cluster.lock'));
  if (lock === undefined)
    throw new HighwaterError(
      'INVALID_CONFIG',
      `the cluster in ${directory} is already running; stop it first, or choose another --data`,
    );
  try {
    const cluster = startProcesses(layout, directory, { network, settings });
    try {
      return await serveProcesses(context, layout, cluster, lessons);
    } finally {
      await cluster.stop();
    }
  } catch (caught) {
    throw portInUseError(caught, directory) ?? caught;
  } finally {
    await lock.release();
  }
}

async function serveProcesses(
  context: CommandContext,
  layout: DevLayout,
  { nodes, network }: DevProcesses,
  lessons?: LessonHost,
): Promise<number> {
  const { output, signal } = context;
  const startMs = performance.now();
  const ready = Promise.all(nodes.map((node) => node.ready(readyTimeoutMs))).then(
    () => 'ready' as const,
    () => 'timeout' as const,
  );
  const first = await Promise.race([...nodes.map(whenExited), whenAborted(signal), ready]);
  if (first !== 'ready') return reportStartFailure(output, first);
  const proxy = await startConsoleProxy(new ProcessControl(nodes, network), layout.consolePort, {
    brokers: layout.nodes.map((node) => node.grpc),
    lessons,
  });
  printBanner(context, {
    consoleUrl: proxy.address,
    brokers: layout.nodes.map((node) => node.grpc),
    ms: performance.now() - startMs,
  });
  await whenAborted(signal);
  printStopping(output);
  await proxy.close();
  return exitCodes.ok;
}

/** Explains why start-up did not finish and returns the exit code. Undefined means Ctrl-C. */
function reportStartFailure(
  output: Output,
  cause: { readonly node: ProcessNode; readonly code: number | null } | 'timeout' | undefined,
): number {
  if (cause === undefined) return exitCodes.ok;
  if (cause === 'timeout')
    output.note('the nodes were not ready after 60 s; see their logs in the data directory');
  else {
    const { node, code } = cause;
    const lines = node.log.join('').split('\n');
    for (const line of lines.filter((text) => text !== '' && !text.startsWith('{')).slice(-5))
      output.note(`node ${node.id}: ${line}`);
    output.note(`node ${node.id} exited with code ${code ?? 'none'}; see ${node.logPath}`);
  }
  return exitCodes.failed;
}

/** A cluster cannot move to other ports, because its nodes find each other by address. */
function portInUseError(caught: unknown, directory: string): HighwaterError | undefined {
  const { code, port } = caught as { readonly code?: string; readonly port?: number };
  if (code !== 'EADDRINUSE') return undefined;
  return new HighwaterError(
    'INVALID_CONFIG',
    `port ${port ?? ''} of the cluster in ${directory} is in use; stop the program that is using it, or choose another --data`,
    { cause: caught },
  );
}

function printStopping(output: Output): void {
  output.note('Stopping. Press Ctrl-C again to exit immediately.');
}

async function whenExited(
  node: ProcessNode,
): Promise<{ readonly node: ProcessNode; readonly code: number | null }> {
  return { node, code: await node.ended };
}

interface Banner {
  readonly consoleUrl: string;
  readonly brokers: readonly string[];
  readonly ms: number;
}

function printBanner(context: CommandContext, { consoleUrl, brokers, ms }: Banner): void {
  const { output } = context;
  // Naming several nodes keeps the commands working after one is killed.
  const named = brokers.slice(0, defaultBrokers.length);
  const isDefault = named.every((address, index) => address === defaultBrokers[index]);
  const brokersFlag = isDefault ? '' : ` --brokers ${named.join()}`;
  output.print(`Console    ${consoleUrl}`);
  output.print(`Brokers    ${brokers.join(' ')}`);
  output.print(
    `           ${brokers.length === 1 ? 'one node is' : `${brokers.length} nodes are`} ready after ${(ms / 1000).toFixed(1)} s`,
  );
  const preset = (context.option('network') ?? 'local') as NetworkPreset;
  if (hasNetwork(context)) output.print(`Network    ${preset}: ${networkPresets[preset].summary}`);
  for (const link of context.options('link')) output.print(`           with the link ${link}`);
  output.print('');
  output.print('Try, in another terminal:');
  output.print(`  npx highwater topic create orders --partitions 3 --if-not-exists${brokersFlag}`);
  output.print(`  seq 1 1000 | npx highwater produce orders${brokersFlag}`);
  output.print(`  npx highwater consume orders --from earliest${brokersFlag}`);
  output.print('');
  output.print(
    'Or open the web console to kill a node or run a lesson. Press Ctrl-C to stop the cluster.',
  );
  if (output.isJson) output.value({ consoleUrl, brokers });
}

async function firstPort(context: CommandContext, directory: string | undefined): Promise<number> {
  const text = context.option('port');
  if (text === undefined) return defaultClientPort;
  const port = parseBoundedInteger(text, '--port', 65_535);
  await requirePort(directory, port, { count: nodeCount(context) });
  return port;
}

function hasNetwork(context: CommandContext): boolean {
  return context.has('network') || context.has('link');
}

/** Checks the network before anything is written. */
function readNetwork(
  context: CommandContext,
  directory: string | undefined,
): NetworkDescription | undefined {
  if (!hasNetwork(context)) return undefined;
  const count = devNodeCount(directory, nodeCount(context));
  try {
    const description = parseNetwork(context.option('network'), context.options('link'));
    void new Network(description, count);
    return description;
  } catch (caught) {
    throw new UsageError(HighwaterError.from(caught).message);
  }
}

/** The console's buttons kill and pause nodes again and again, which must not get them degraded. */
function readSettings(context: CommandContext): Record<string, string> {
  return { 'auto-degrade': 'off', ...Object.fromEntries(parseSettings(context, nodeSettings)) };
}

function nodeCount(context: CommandContext): number | undefined {
  const text = context.option('nodes');
  if (text === undefined) return undefined;
  if (!/^[1-9]$/.test(text)) throw new UsageError(`--nodes ${text}: expected 1 to 9`);
  return Number(text);
}

/** The nodes of `dev --processes`. They exit when this process does. */
interface DevProcesses {
  readonly nodes: readonly ProcessNode[];
  readonly network: ProcessNetwork;
  /** Shuts the nodes down cleanly, killing any that take too long. */
  stop(): Promise<void>;
}

const shutdownTimeoutMs = 20_000;

function startProcesses(
  layout: DevLayout,
  directory: string,
  { network, settings }: { network: ProcessNetwork; settings: Record<string, string> },
): DevProcesses {
  const nodes = layout.nodes.map(
    (node) =>
      new ProcessNode({
        id: node.id,
        settings: new Map([
          ['rack', network.rackOf(node.id)],
          ...devSettings(layout, node),
          ...Object.entries(settings),
        ]),
        logPath: join(directory, `node-${node.id}.log`),
        network,
      }),
  );
  for (const node of nodes) node.start();
  return { nodes, network, stop: () => stopAll(nodes, network) };
}

async function stopAll(nodes: readonly ProcessNode[], network: Network): Promise<void> {
  network.healAll();
  // A stopped process does not handle SIGTERM.
  for (const node of nodes) node.resume();
  const killTimer = setTimeout(() => {
    for (const node of nodes) void node.kill('SIGKILL');
  }, shutdownTimeoutMs);
  await Promise.all(nodes.map((node) => node.close('SIGTERM')));
  clearTimeout(killTimer);
}
