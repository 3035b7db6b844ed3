/** `highwater server` on a lossy disk, where killing the process loses all unflushed data. */

import type { NodeConfig } from '../../../broker/config/node-settings.ts';
import { loadConfig } from '../../../broker/main/config.ts';
import { createNodeRuntime } from '../../../broker/main/disk-runtime.ts';
import { type NodeRuntime } from '../../../broker/main/node-runtime.ts';
import { serve, serverCommand } from '../../../tools/cli/commands/server.ts';
import type { Command } from '../../../tools/lib/command-line/command.ts';
import { runCommandLine } from '../../../tools/lib/command-line/command-line.ts';
import { joinParentNetwork } from '../../../tools/testing/faults/process-network.ts';
import { LossyFileSystem } from './lossy-file-system.ts';
import { lossyKeyValueOpener } from './lossy-key-value.ts';

/** Runs this process's command line. `customize` can add further faults to the runtime. */
export async function runLossyServer(
  customize: (runtime: NodeRuntime, config: NodeConfig) => NodeRuntime = (runtime) => runtime,
): Promise<void> {
  const stop = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM', 'disconnect']) process.on(name, () => stop.abort(name));
  process.channel?.unref();
  const server: Command = {
    ...serverCommand,
    run(context) {
      const config = loadConfig(context);
      const real = createNodeRuntime(config, process.env);
      const lossy = {
        ...joinParentNetwork(real, config.nodeId),
        fileSystem: new LossyFileSystem(real.fileSystem),
        keyValue: lossyKeyValueOpener(real.keyValue),
      };
      return serve(config, customize(lossy, config), context);
    },
  };
  process.exitCode = await runCommandLine(
    process.argv.slice(2),
    [{ name: 'server', summary: 'Run one node.', load: () => Promise.resolve(server) }],
    { out: process.stdout, err: process.stderr, signal: stop.signal, environment: process.env },
  );
}
