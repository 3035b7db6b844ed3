/** Runs one verb: arguments in, exit code out, every failure told in one place. */
import { HighwaterError } from '../../proto/model/errors.ts';
import { yieldToEventLoop } from '../../proto/runtime/time-slicing.ts';
import type { ClientRuntime } from '../connection/connection-pool.ts';
import { parseArguments } from './arguments.ts';
import { clockOf, exitCodes, type NamedCommand, UsageError } from './command.ts';
import { commandHelp } from './help.ts';
import { createOutput, type Output, OutputClosed, type Sink } from './output.ts';

export interface CommandHost {
  readonly out: Sink;
  readonly err: Sink;
  /** Instead of the process's standard input. */
  readonly stdin?: AsyncIterable<Uint8Array>;
  /** Instead of the process's clock and network. */
  readonly machine?: ClientRuntime;
  readonly signal: AbortSignal;
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Of the package, asked only when the caller wants to know. */
  version?(): string;
}

/** One verb as it was typed, and where it tells what comes of it. */
interface Typed {
  readonly verb: NamedCommand;
  readonly words: readonly string[];
  readonly host: CommandHost;
  readonly output: Output;
}

/** Parses, runs and reports. Never throws for what a user or a cluster can cause. */
export async function runCommand(
  verb: NamedCommand,
  words: readonly string[],
  host: CommandHost,
): Promise<number> {
  // Whoever asks for results that can no longer be written wants nothing more; a service goes on.
  const resultsEnd = new AbortController();
  const output = createOutput(host, words.includes('--json'), (why) => {
    if (verb.isService !== true) resultsEnd.abort(why);
  });
  const signal =
    verb.isService === true ? host.signal : AbortSignal.any([host.signal, resultsEnd.signal]);
  const typed = { verb, words, host, output };
  const code = await parseAndRun(typed, signal).catch((caught: unknown) =>
    resultsEnd.signal.aborted ? exitCodes.ok : tellFailure(caught, typed),
  );
  // What the last write met is told in the turn after it.
  const clock = clockOf(host);
  await yieldToEventLoop(clock);
  const why: unknown = resultsEnd.signal.reason;
  // A reader that has left took what it wanted.
  if (!(why instanceof Error) || why instanceof OutputClosed) return code;
  output.note(`highwater ${verb.name}: the results could not be written: ${why.message}`);
  return exitCodes.failed;
}

async function parseAndRun(
  { verb, words, host, output }: Typed,
  signal: AbortSignal,
): Promise<number> {
  const { positionals, values } = parseArguments(verb, words);
  if (values.has('help')) {
    host.out.write(commandHelp(verb));
    return exitCodes.ok;
  }
  const defaults = new Map(verb.options.map((option) => [option.name, option.default]));
  return verb.run({
    positionals,
    option: (name) => values.get(name)?.[0] ?? defaults.get(name),
    options: (name) => values.get(name) ?? [],
    has: (name) => values.has(name),
    output,
    signal,
    environment: host.environment,
    ...(host.stdin === undefined ? {} : { stdin: host.stdin }),
    ...(host.machine === undefined ? {} : { machine: host.machine }),
  });
}

/** Says what went wrong, and what helps; returns the exit code. */
function tellFailure(caught: unknown, { verb, words, host, output }: Typed): number {
  if (caught instanceof UsageError) {
    output.note(`highwater ${verb.name}: ${caught.message}`);
    output.note(`Try highwater ${verb.name} --help`);
    return exitCodes.usage;
  }
  if (host.signal.aborted && verb.isService !== true) return exitCodes.interrupted;
  if (isOfTheMachine(caught)) {
    output.note(`highwater ${verb.name}: ${caught.message}`);
    return exitCodes.failed;
  }
  const error = HighwaterError.from(caught);
  // A service that is told to stop while it starts ends as it would later: nothing has failed.
  if (host.signal.aborted && error.code === 'CANCELLED') return exitCodes.ok;
  output.note(`highwater ${verb.name}: ${error.message} [${error.code}]`);
  if (error.code === 'INTERNAL' && caught instanceof Error) output.note(caught.stack ?? '');
  if (error.code === 'CONTROLLER_NOT_AVAILABLE') {
    output.note(
      error.facts['unregistered'] === undefined
        ? 'No controller is active: that takes a majority of the voters.'
        : 'It reaches no active controller, which takes a majority of the voters, or it is refused: see /readyz and the log of that node.',
    );
    return exitCodes.unreachable;
  }
  if (error.code !== 'CONNECTION_LOST') return exitCodes.failed;
  if (error.facts['brokers'] === undefined) {
    output.note('The cluster was reached, this broker was not: see highwater cluster describe.');
    return exitCodes.failed;
  }
  const doubt =
    error.facts['hasCertificate'] === 'true'
      ? 'does it accept the certificate of this client (--tls-cert)'
      : 'with TLS (--tls-ca)';
  const { certificate } = error.facts;
  if (certificate === 'wanted') output.note('Show one with --tls-cert and --tls-key.');
  else if (certificate === 'expired') output.note('Show a new one with --tls-cert and --tls-key.');
  else if (certificate === 'not-accepted')
    output.note(
      "The broker's certificate has to be valid, signed by --tls-ca, and for the host that is dialled.",
    );
  else if (words.includes('--brokers') || host.environment['HIGHWATER_BROKERS'] !== undefined)
    output.note(
      `Does a broker listen for clients there (port 9092 unless said otherwise), and ${doubt}?`,
    );
  else
    output.note(
      'Name brokers with --brokers or HIGHWATER_BROKERS; highwater dev starts a cluster.',
    );
  return exitCodes.unreachable;
}

/** A file that may not be read, a full disk: said by the operating system, and no defect of the program. */
function isOfTheMachine(caught: unknown): caught is Error {
  if (!(caught instanceof Error) || caught instanceof HighwaterError) return false;
  const { code, errno } = caught as { readonly code?: unknown; readonly errno?: unknown };
  return [code, errno].some((word) => typeof word === 'string' && /^E[A-Z0-9]+$/.test(word));
}
