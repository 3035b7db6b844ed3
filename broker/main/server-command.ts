/** `highwater server`: one node, until it is told to stop. */
import { type Command, type CommandContext, exitCodes } from '../../client/cli/command.ts';
import { type NodeSettings, nodeSettings } from '../../proto/model/node-settings.ts';
import { readConfiguration } from './config.ts';
import { allowGarbage } from './gc-tuning.ts';
import { createNodeMachine, type Machine, type NodeMachine } from './machine.ts';
import { sharesOf } from './memory-shares.ts';
import { startNode } from './node.ts';

export const serverVerb: Command = {
  isService: true,
  options: [
    {
      name: 'config',
      value: 'FILE',
      description: 'Settings as one JSON object (default highwater.json if it exists).',
    },
    ...nodeSettings.map((row) =>
      row.type.kind === 'boolean'
        ? { name: row.name, description: row.description }
        : {
            name: row.name,
            value: 'VALUE',
            description: `${row.description}${row.default === undefined || row.default === '' ? '' : ` [${row.default}]`}`,
          },
    ),
  ],
  examples: [
    'highwater server --data ./data',
    'highwater server --config /etc/highwater/highwater.json',
    'highwater server --node-id 2 --quorum 1@a:9093,2@b:9093,3@c:9093 --listen b:9092 --peer-listen b:9093 --tls-cert b.pem --tls-key b.key --tls-ca ca.pem --tokens-file tokens',
  ],
  async run(input) {
    const settings = readConfiguration(input);
    const machine = createNodeMachine(settings, input.environment);
    const stop = followFiles(machine);
    return serve(settings, machine, input).finally(stop);
  },
};

/** Beside the signal: whoever renews certificates or tokens need not know of this process. */
const filesCheckMs = 60_000;

/** The signal is taken without TLS as well: whoever sends it to all nodes ends none of them. */
function followFiles(machine: NodeMachine): () => void {
  const renew = (): void => machine.renew();
  process.on('SIGHUP', renew);
  const timer = setInterval(renew, filesCheckMs).unref();
  return () => {
    clearInterval(timer);
    process.off('SIGHUP', renew);
  };
}

/** Runs a node on this machine until it is told to stop, or fails; resolves to the exit code. */
export async function serve(
  settings: NodeSettings,
  machine: Machine,
  {
    signal,
    output,
  }: Pick<CommandContext, 'signal'> & { readonly output: Pick<CommandContext['output'], 'value'> },
): Promise<number> {
  allowGarbage(sharesOf(Number(settings.get('memory-bytes'))).garbageBytes);
  const node = await startNode(settings, machine, signal);
  const { grpc, peer, http } = node.addresses;
  output.value({ node: node.nodeId, grpc, peer, http });
  // A stop that meets a failure may never end, and one that fails itself has not let go of its ports.
  const stopped = aborted(signal).then(() => node.stop());
  const failure = await Promise.race([node.failed, stopped.catch((caught: unknown) => caught)]);
  if (failure !== undefined) {
    machine.logger.error('node-failed', 'The node ends: what it relies on has failed.', {
      error: failure,
    });
    machine.flushLog();
    // What failed may keep the process alive; recovery is the ordinary start.
    process.exit(exitCodes.failed);
  }
  machine.flushLog();
  return exitCodes.ok;
}

function aborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve();
    else signal.addEventListener('abort', () => resolve(), { once: true });
  });
}
