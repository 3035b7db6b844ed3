/** Finds and runs the command named on the command line, and turns its result into an exit code. */

import type { ClientRuntime } from '../../../client/connection/connection-pool.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nearestWord } from '../../../proto/model/primitives/nearest-word.ts';
import { endOfTick } from '../../../proto/runtime/tick.ts';
import { commonOptions, parseArguments } from './arguments.ts';
import {
  type Command,
  type CommandSummary,
  commandClock,
  exitCodes,
  type NamedCommand,
  UsageError,
} from './command.ts';
import { defaultBroker } from './default-brokers.ts';
import { createOutput, type Output, OutputClosed, type Sink } from './output.ts';

/** A command that is loaded on demand, so that start-up does not pay for unused imports. */
export interface LazyCommand extends CommandSummary {
  load(): Promise<Command>;
}

/** The process environment that commands run in. */
export interface CommandHost {
  readonly out: Sink;
  readonly err: Sink;
  /** Replaces `process.stdin`. */
  readonly stdin?: AsyncIterable<Uint8Array>;
  /** Whether stdin and stderr are terminals. */
  readonly isInteractive?: boolean;
  /** Replaces the real clock and network, for example in a simulation. */
  readonly runtime?: ClientRuntime;
  readonly signal: AbortSignal;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Reads the package version. Called only for `--version`. */
  version?(): string;
}

export async function loadCommand(lazy: LazyCommand): Promise<NamedCommand> {
  const { name, summary } = lazy;
  return { name, summary, ...(await lazy.load()) };
}

/** Runs the command line and returns its exit code. */
export async function runCommandLine(
  args: readonly string[],
  commands: readonly LazyCommand[],
  host: CommandHost,
): Promise<number> {
  const [first] = args;
  if (first === undefined) {
    host.err.write(overviewHelp(commands));
    return exitCodes.usage;
  }
  if (['--version', '-v', '-V', 'version'].includes(first)) {
    host.out.write(`highwater ${host.version?.() ?? '(unknown version)'}\n`);
    return exitCodes.ok;
  }
  if (['--help', '-h', 'help'].includes(first)) {
    if (args.length > 1) return runCommandLine([...args.slice(1), '--help'], commands, host);
    host.out.write(overviewHelp(commands));
    return exitCodes.ok;
  }
  const found = commands
    .filter((command) => command.name.split(' ').every((word, index) => args[index] === word))
    .toSorted((a, b) => b.name.length - a.name.length)[0];
  if (found !== undefined) {
    return runCommand(await loadCommand(found), args.slice(found.name.split(' ').length), host);
  }
  return handleUnknownCommand(args, commands, host);
}

/** Lists the subcommands of a bare group such as `topic`, or reports an unknown command. */
function handleUnknownCommand(
  args: readonly string[],
  commands: readonly LazyCommand[],
  host: CommandHost,
): number {
  const [first = '', second] = args;
  const subcommands = commands.filter((command) => command.name.startsWith(`${first} `));
  if (subcommands.length > 0 && (args.includes('--help') || args.includes('-h'))) {
    host.out.write(overviewHelp(subcommands));
    return exitCodes.ok;
  }
  if (subcommands.length > 0 && (second === undefined || second.startsWith('-'))) {
    host.err.write(overviewHelp(subcommands));
    return exitCodes.usage;
  }
  const typed = subcommands.length > 0 ? `${first} ${second}` : first;
  const names =
    subcommands.length > 0
      ? subcommands.map(({ name }) => name)
      : commands.flatMap(({ name }) => [name, name.split(' ')[0] ?? name]);
  const nearest = nearestWord(typed, names);
  const suggestion = nearest === undefined ? '' : ` Did you mean "${nearest}"?`;
  const help = subcommands.length > 0 ? `highwater ${first} --help` : 'highwater --help';
  host.err.write(
    `highwater: unknown command ${JSON.stringify(typed)}.${suggestion} Run "${help}".\n`,
  );
  return exitCodes.usage;
}

interface Invocation {
  readonly command: NamedCommand;
  readonly args: readonly string[];
  readonly host: CommandHost;
  readonly output: Output;
}

/** Runs one command. Usage and cluster errors are printed and become the exit code. */
export async function runCommand(
  command: NamedCommand,
  args: readonly string[],
  host: CommandHost,
): Promise<number> {
  // Cancel the command when its output can no longer be written. Services keep running.
  const outputFailed = new AbortController();
  const output = createOutput(host, args.includes('--json'), (outputError) => {
    if (command.isService !== true) outputFailed.abort(outputError);
  });
  const signal =
    command.isService === true ? host.signal : AbortSignal.any([host.signal, outputFailed.signal]);
  const invocation = { command, args, host, output };
  const code = await parseAndRun(invocation, signal).catch((caught: unknown) =>
    outputFailed.signal.aborted ? exitCodes.ok : reportFailure(caught, invocation),
  );
  // A failure of the last write is emitted one event-loop tick later.
  const clock = commandClock(host);
  await endOfTick(clock);
  const outputError: unknown = outputFailed.signal.reason;
  // A closed pipe, as with `| head`, is not a failure.
  if (!(outputError instanceof Error) || outputError instanceof OutputClosed) return code;
  output.note(`highwater ${command.name}: cannot write to standard output: ${outputError.message}`);
  return exitCodes.failed;
}

async function parseAndRun(
  { command, args, host, output }: Invocation,
  signal: AbortSignal,
): Promise<number> {
  const { positionals, values } = parseArguments(command, args);
  if (values.has('help')) {
    host.out.write(commandHelp(command));
    return exitCodes.ok;
  }
  const defaults = new Map(command.options.map((option) => [option.name, option.default]));
  return command.run({
    positionals,
    option: (name) => values.get(name)?.[0] ?? defaults.get(name),
    options: (name) => values.get(name) ?? [],
    has: (name) => values.has(name),
    output,
    signal,
    environment: host.environment,
    isInteractive: host.isInteractive === true,
    ...(host.stdin === undefined ? {} : { stdin: host.stdin }),
    ...(host.runtime === undefined ? {} : { runtime: host.runtime }),
  });
}

/** Prints the error, with a hint where there is one, and returns the exit code. */
function reportFailure(caught: unknown, { command, args, host, output }: Invocation): number {
  if (caught instanceof UsageError) {
    output.note(`highwater ${command.name}: ${caught.message}`);
    output.note(`Run "highwater ${command.name} --help" for usage.`);
    return exitCodes.usage;
  }
  if (host.signal.aborted && command.isService !== true) return exitCodes.interrupted;
  if (isSystemError(caught)) {
    output.note(`highwater ${command.name}: ${caught.message}`);
    return exitCodes.failed;
  }
  const error = HighwaterError.from(caught);
  // Stopping a service during start-up is a normal shutdown.
  if (host.signal.aborted && error.code === 'CANCELLED') return exitCodes.ok;
  output.note(`highwater ${command.name}: ${error.message} [${error.code}]`);
  if (error.code === 'INTERNAL' && caught instanceof Error) output.note(caught.stack ?? '');
  if (error.code === 'CONTROLLER_NOT_AVAILABLE') {
    output.note(
      error.details['unregistered'] === undefined
        ? 'No controller is active. A majority of the voters must be running. If it is, run "highwater cluster health".'
        : 'The broker cannot reach an active controller (which needs a majority of the voters), or its registration was rejected. Check /readyz and the log of that node.',
    );
    return exitCodes.unreachable;
  }
  if (error.code !== 'CONNECTION_LOST') return exitCodes.failed;
  if (error.details['brokers'] === undefined) {
    output.note(
      'The cluster is reachable, but this broker is not. Run "highwater cluster describe".',
    );
    return exitCodes.failed;
  }
  const hasBrokers =
    args.some((arg) => /^(--brokers|-b)/.test(arg)) ||
    host.environment['HIGHWATER_BROKERS'] !== undefined ||
    error.details['brokers'] !== defaultBroker;
  output.note(connectionHint(error, hasBrokers));
  return exitCodes.unreachable;
}

function connectionHint({ details }: HighwaterError, hasBrokers: boolean): string {
  const { certificate, hasCertificate } = details;
  if (certificate === 'wanted')
    return 'Provide a client certificate with --tls-cert and --tls-key.';
  if (certificate === 'expired')
    return 'Provide a renewed client certificate with --tls-cert and --tls-key.';
  if (certificate === 'not-accepted')
    return "The broker's certificate must be valid, signed by --tls-ca, and issued for the host you connect to.";
  if (!hasBrokers)
    return 'Set --brokers or HIGHWATER_BROKERS, or start a local cluster with "highwater dev".';
  const tlsCheck =
    hasCertificate === 'true'
      ? 'that it accepts the client certificate (--tls-cert)'
      : 'whether it requires TLS (--tls-ca)';
  return `Check that a broker listens for clients at that address (default port 9092), and ${tlsCheck}.`;
}

/** Detects operating system errors such as EACCES or ENOSPC, which need no stack trace. */
function isSystemError(caught: unknown): caught is Error {
  if (!(caught instanceof Error) || caught instanceof HighwaterError) return false;
  const { code, errno } = caught as { readonly code?: unknown; readonly errno?: unknown };
  return [code, errno].some((value) => typeof value === 'string' && /^E[A-Z0-9]+$/.test(value));
}

function overviewHelp(commands: readonly CommandSummary[]): string {
  const width = Math.max(...commands.map((command) => command.name.length));
  return [
    'highwater: a partitioned, replicated log broker',
    '',
    'Usage: highwater <command> [options]',
    '',
    ...commands.map((command) => `  ${command.name.padEnd(width)}  ${command.summary}`),
    '',
    'Run "highwater <command> --help" for options and examples, or "highwater dev" for a local cluster.',
    '',
    'Environment: HIGHWATER_BROKERS, HIGHWATER_TOKEN and HIGHWATER_CLIENT_TLS_{CA,CERT,KEY} set the',
    'defaults of --brokers, --token and --tls-{ca,cert,key}. HIGHWATER_PROFILE selects a saved profile.',
    'HIGHWATER_USER and HIGHWATER_PASSWORD sign in with a password.',
    '',
    'Exit codes: 0 success, 1 failure, 2 usage error, 3 cluster unreachable, 4 check failed,',
    '5 partitions unavailable, 6 restored or promoted with something missing, 130 interrupted.',
    '',
  ].join('\n');
}

export function commandHelp(command: NamedCommand): string {
  const usage = ['highwater', command.name, ...(command.positionals ?? []), '[options]'].join(' ');
  const rows = [...command.options, ...commonOptions].map((option) => {
    const short = option.short === undefined ? '' : `-${option.short}, `;
    const left = `${short}--${option.name}${option.value === undefined ? '' : ` ${option.value}`}`;
    const defaultNote =
      option.default === undefined || option.default === '' ? '' : ` (default ${option.default})`;
    return { left, right: `${option.description}${defaultNote}` };
  });
  const width = Math.max(...rows.map((row) => row.left.length));
  return [
    command.summary,
    '',
    `Usage: ${usage}`,
    '',
    ...rows.map((row) => `  ${row.left.padEnd(width)}  ${row.right}`),
    '',
    ...(command.examples.length > 0
      ? ['Examples:', ...command.examples.map((line) => `  ${line}`), '']
      : []),
  ].join('\n');
}
