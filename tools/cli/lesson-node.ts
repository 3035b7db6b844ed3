/** The program that each node of a lesson runs: `highwater server`, observed by a `NodeReporter`. */

import { loadConfig } from '../../broker/main/config.ts';
import { createNodeRuntime } from '../../broker/main/disk-runtime.ts';
import { NodeReporter } from '../demo/lessons/harness/node-reporter.ts';
import type { Command, CommandContext } from '../lib/command-line/command.ts';
import { runCommandLine } from '../lib/command-line/command-line.ts';
import { joinParentNetwork } from '../testing/faults/process-network.ts';
import { serve, serverCommand, throwAsUsageError } from './commands/server.ts';

const stop = new AbortController();
for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP', 'disconnect'])
  process.on(name, () => stop.abort(name));
// The lesson may have exited while this process was loading.
if (!process.connected) stop.abort('disconnect');

async function runReportingNode(context: CommandContext): Promise<number> {
  const config = loadConfig(context);
  const reporter = new NodeReporter();
  const runtime = reporter.instrument(createNodeRuntime(config, context.environment));
  return serve(config, joinParentNetwork(runtime, config.nodeId), context, (node) =>
    reporter.watch(node),
  );
}

const server: Command = {
  ...serverCommand,
  run: (context) => runReportingNode(context).catch(throwAsUsageError),
};
process.exit(
  await runCommandLine(
    process.argv.slice(2),
    [{ name: 'server', summary: 'Run one node of a lesson.', load: () => Promise.resolve(server) }],
    { out: process.stdout, err: process.stderr, signal: stop.signal, environment: process.env },
  ),
);
