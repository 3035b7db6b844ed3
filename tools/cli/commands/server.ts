/** `highwater server`: runs one node, or a supervisor of several, until it is stopped. */

import { type NodeConfig, nodeFlags } from '../../../broker/config/node-settings.ts';
import { ConfigError, loadSettings, parseSettings } from '../../../broker/main/config.ts';
import { checkDataFormat } from '../../../broker/main/data-format.ts';
import { createNodeRuntime } from '../../../broker/main/disk-runtime.ts';
import { enableFastChecksums } from '../../../broker/main/fast-checksums.ts';
import { type RunningNode, startNode } from '../../../broker/main/node.ts';
import { type NodeRuntime, type ProcessRuntime } from '../../../broker/main/node-runtime.ts';
import { shareMemory } from '../../../broker/main/resource-limits.ts';
import {
  answerSupervisor,
  inheritedSettings,
  reportStartFailure,
} from '../../../broker/main/shards/channel.ts';
import { planShards, rejectOrphanedShards } from '../../../broker/main/shards/layout.ts';
import { supervise } from '../../../broker/main/shards/supervisor.ts';
import { tuneGarbageCollector } from '../../../broker/main/v8-tuning.ts';
import { monitorTicks } from '../../../broker/metrics/tick-monitor.ts';
import { whenAborted } from '../../../proto/runtime/abort.ts';
import { isCausedByDiskHang } from '../../../proto/runtime/disk-hang.ts';
import { startConsole } from '../../console/server/start-console.ts';
import {
  type Command,
  type CommandContext,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';

export const serverCommand: Command = {
  isService: true,
  options: [
    {
      name: 'config',
      value: 'FILE',
      description: 'JSON file of settings (default: highwater.json, if it exists).',
    },
    ...nodeFlags.map((setting) =>
      setting.type.kind === 'boolean'
        ? { name: setting.name, description: setting.description }
        : {
            name: setting.name,
            value: 'VALUE',
            description: `${setting.description}${setting.default === undefined || setting.default === '' ? '' : ` [${setting.default}]`}`,
          },
    ),
  ],
  examples: [
    'highwater server --data ./data',
    'highwater server --data ./data --shards 8',
    'highwater server --config /etc/highwater/highwater.json',
    'highwater server --node-id 2 --quorum 1@a:9093,2@b:9093,3@c:9093 --listen b:9092 --peer-listen b:9093 --tls-cert b.pem --tls-key b.key --tls-ca ca.pem --tokens-file tokens',
  ],
  run: (context) => runServer(context),
};

/** Replaces parts of the runtime of a node that is not a shard. */
type Customize = (runtime: NodeRuntime, node: number) => NodeRuntime;

export function runServer(
  context: CommandContext,
  customize: Customize = (runtime) => runtime,
): Promise<number> {
  return runNodeOrShards(context, customize).catch(throwAsUsageError);
}

/** Gives invalid settings the exit code and the hint of invalid arguments. */
export function throwAsUsageError(caught: unknown): never {
  throw caught instanceof ConfigError ? new UsageError(caught.message) : caught;
}

async function runNodeOrShards(context: CommandContext, customize: Customize): Promise<number> {
  const inherited = inheritedSettings(context.environment);
  const settings = inherited ?? loadSettings(context);
  const config = parseSettings(settings);
  const runtime = createNodeRuntime(config, context.environment);
  const stopReloading = scheduleReloads(runtime);
  try {
    if (inherited !== undefined)
      return await serve(config, runtime, context, answerSupervisor).catch(reportStartFailure);
    await checkDataFormat(runtime.fileSystem, runtime.absolutePath(config.dataDirectory));
    await rejectOrphanedShards(runtime.fileSystem, config);
    if (config.shards === 0) return await serve(config, customize(runtime, config.nodeId), context);
    const isClean = await supervise(config, planShards(settings), runtime, {
      ...context,
      onStarted: (addresses) => context.output.value(addresses),
    });
    return isClean ? exitCodes.ok : exitCodes.failed;
  } finally {
    stopReloading();
  }
}

/** Polling lets a tool rotate certificates or tokens without signalling this process. */
const reloadIntervalMs = 60_000;

/** Handles SIGHUP even without TLS, so that signalling every node never terminates one. */
function scheduleReloads(runtime: ProcessRuntime): () => void {
  const reload = (): void => runtime.reload();
  process.on('SIGHUP', reload);
  const timer = setInterval(reload, reloadIntervalMs).unref();
  return () => {
    clearInterval(timer);
    process.off('SIGHUP', reload);
  };
}

/** Runs a node until the signal aborts and returns the exit code. Exits if the node fails. */
export async function serve(
  config: NodeConfig,
  runtime: NodeRuntime,
  {
    signal,
    output,
  }: Pick<CommandContext, 'signal'> & { readonly output: Pick<CommandContext['output'], 'value'> },
  onStarted?: (node: RunningNode) => void,
): Promise<number> {
  tuneGarbageCollector(shareMemory(config.memoryBytes).garbageBytes);
  enableFastChecksums();
  const node = await startNode(config, runtime, signal, startConsole);
  const stopMonitoring = monitorTicks(runtime.logger);
  onStarted?.(node);
  const { grpc, peer, http } = node.addresses;
  output.value({ nodeId: node.nodeId, grpc, peer, http });
  // A failure can make shutdown hang, and a failed shutdown leaves ports open.
  const stopped = whenAborted(signal).then(() => node.stop());
  const failure = await Promise.race([node.failed, stopped.catch((caught: unknown) => caught)]);
  stopMonitoring();
  if (failure !== undefined) {
    runtime.logger.error('node-failed', 'Fatal error; the node is exiting.', {
      error: failure,
    });
    runtime.flushLog();
    if (isCausedByDiskHang(failure)) killProcess();
    // The failed component may keep the event loop alive. The next start recovers as after a crash.
    process.exit(exitCodes.failed);
  }
  runtime.flushLog();
  return exitCodes.ok;
}

/** Ends the process without waiting for its I/O threads, which `process.exit` would join. */
function killProcess(): never {
  process.kill(process.pid, 'SIGKILL');
  // Only the first process of a container gets here, because it ignores its own signals.
  // Removing a last listener restores the default action.
  for (const name of ['SIGABRT', 'SIGSEGV'])
    process.on(name, () => undefined).removeAllListeners(name);
  process.abort();
}
