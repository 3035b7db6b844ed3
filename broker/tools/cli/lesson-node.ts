/** The program that each node of a lesson runs: `highwater server`, observed by a `NodeReporter`. */
import type { Command } from '../../../client/cli/command.ts';
import { runCommandLine } from '../../../client/cli/command-line.ts';
import { loadConfig } from '../../main/config.ts';
import { createNodeRuntime } from '../../main/node-runtime.ts';
import { joinParentNetwork } from '../../testing/faults/process-network.ts';
import { NodeReporter } from '../demo/node-reporter.ts';
import { serve, serverCommand } from './server-command.ts';

const stop = new AbortController();
for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP', 'disconnect'])
  process.on(name, () => stop.abort(name));
// The lesson may have exited while this process was loading.
if (!process.connected) stop.abort('disconnect');

const server: Command = {
  ...serverCommand,
  run(context) {
    const config = loadConfig(context);
    const reporter = new NodeReporter();
    const runtime = reporter.instrument(createNodeRuntime(config, context.environment));
    return serve(config, joinParentNetwork(runtime, config.nodeId), context, (node) =>
      reporter.watch(node),
    );
  },
};
process.exit(
  await runCommandLine(
    process.argv.slice(2),
    [{ name: 'server', summary: 'Run one node of a lesson.', load: () => Promise.resolve(server) }],
    { out: process.stdout, err: process.stderr, signal: stop.signal, environment: process.env },
  ),
);
