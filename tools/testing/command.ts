/** `npx highwater-testing`: a test cluster for projects in other languages. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { constants } from 'node:os';
import { parseArgs } from 'node:util';
import { HighwaterError } from '../../proto/model/errors.ts';
import { whenAborted } from '../../proto/runtime/abort.ts';
import { packageVersion } from '../../proto/runtime/node/package-files.ts';
import { exitCodes, UsageError } from '../lib/command-line/command.ts';
import { type Cluster, type ClusterOptions, startCluster } from './in-memory.ts';

const help = `Starts a Kafka-compatible cluster in memory, and prints its addresses.

Usage: highwater-testing [options] [-- command]

  --nodes N                  Number of nodes (default 3)
  --port PORT                Client port of the first node; the others get the next ones (default any free ports)
  --topic NAME[:PARTITIONS]  Create a topic. Repeatable.
  --options FILE             A JSON file with any options of startCluster, such as users and records
  --json                     Print one line of JSON when the cluster is ready
  -h, --help                 Show this help
  -v, --version              Show the version

Without a command, the cluster runs until Ctrl-C or SIGTERM. With one, it runs until the command ends,
and exits with its code. The command finds the addresses in KAFKA_BOOTSTRAP_SERVERS.

Examples:
  npx highwater-testing --nodes 1 --port 9092 --topic orders:3
  npx highwater-testing --nodes 1 -- pytest
`;

const flags = {
  nodes: { type: 'string' },
  port: { type: 'string' },
  topic: { type: 'string', multiple: true },
  options: { type: 'string' },
  json: { type: 'boolean' },
  help: { type: 'boolean', short: 'h' },
  version: { type: 'boolean', short: 'v' },
} as const;

type Flags = ReturnType<typeof parseFlags>;

/** Returns the exit code. */
export async function runCommand(args: readonly string[]): Promise<number> {
  const end = args.includes('--') ? args.indexOf('--') : args.length;
  const stop = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
    process.on(name, () => stop.abort(name));
  try {
    const given = parseFlags(args.slice(0, end));
    if (given.help || given.version) {
      process.stdout.write(given.help ? help : `highwater-testing ${packageVersion()}\n`);
      return exitCodes.ok;
    }
    await using cluster = await startCluster(clusterOptions(given));
    const [program, ...programArgs] = args.slice(end + 1);
    if (program !== undefined) return await runProgram(program, programArgs, cluster, stop.signal);
    process.stdout.write(describe(cluster, given));
    await whenAborted(stop.signal);
    return exitCodes.ok;
  } catch (caught) {
    const { code, message } = HighwaterError.from(caught);
    const isUsage = caught instanceof UsageError || code === 'INVALID_REQUEST';
    const text =
      caught instanceof UsageError
        ? `${caught.message}\nRun "highwater-testing --help" for usage.`
        : `${message} [${code}]`;
    process.stderr.write(`highwater-testing: ${text}\n`);
    return isUsage ? exitCodes.usage : exitCodes.failed;
  }
}

function parseFlags(args: string[]) {
  try {
    return parseArgs({ args, options: flags }).values;
  } catch (caught) {
    const names = Object.keys(flags).map((name) => `--${name}`);
    throw new UsageError(
      `${(caught as Error).message.replace(/\. .*/s, '')}. The options are ${names.join(', ')}; a command follows "--".`,
    );
  }
}

function clusterOptions({ nodes, port, topic = [], options: file }: Flags): ClusterOptions {
  const saved = file === undefined ? {} : readOptions(file);
  const topics = topic.map((text) => {
    const [name = '', partitions] = text.split(/:(.*)/);
    return { name, partitions: parseNumber(partitions, `the partitions of --topic ${name}`) };
  });
  return {
    ...saved,
    nodes: parseNumber(nodes, '--nodes') ?? saved.nodes,
    port: parseNumber(port, '--port') ?? saved.port,
    topics: [saved.topics ?? [], topics].flat(),
    longLived: true,
  };
}

function readOptions(file: string): ClusterOptions {
  try {
    return { ...(JSON.parse(readFileSync(file, 'utf8')) as ClusterOptions) };
  } catch (caught) {
    throw new UsageError(`--options ${file}: ${(caught as Error).message}`);
  }
}

function parseNumber(text: string | undefined, label: string): number | undefined {
  if (text === undefined || /^\d+$/.test(text))
    return text === undefined ? undefined : Number(text);
  throw new UsageError(`${label}: expected a whole number, not "${text}"`);
}

function describe({ brokers, httpAddresses }: Cluster, { json }: Flags): string {
  const bootstrapServers = brokers.join();
  if (json) return `${JSON.stringify({ bootstrapServers, brokers, httpAddresses })}\n`;
  return `Bootstrap servers  ${bootstrapServers}\nThe cluster is ready. Press Ctrl-C to stop it, which discards its data.\n`;
}

async function runProgram(
  program: string,
  args: readonly string[],
  { brokers }: Cluster,
  stop: AbortSignal,
): Promise<number> {
  const options = {
    stdio: 'inherit',
    env: { ...process.env, KAFKA_BOOTSTRAP_SERVERS: brokers.join() },
  } as const;
  // On Windows, commands such as npm and mvn are scripts that only its shell runs.
  const child =
    process.platform === 'win32'
      ? spawn([program, ...args].map(quoteForCmd).join(' '), { ...options, shell: true })
      : spawn(program, args, options);
  void whenAborted(stop).then(() => child.kill());
  const [code, signal] = (await once(child, 'exit').catch((caught: Error) => {
    throw new UsageError(`cannot run "${program}": ${caught.message}`);
  })) as [number | null, NodeJS.Signals];
  return code ?? 128 + constants.signals[signal];
}

function quoteForCmd(word: string): string {
  return /^[\w./\\:=-]+$/.test(word) ? word : `"${word.replaceAll('"', '""')}"`;
}
