/**
 * One verb of the command line: what it takes, what it does, how it is explained. The parser, `--help`
 * and shell completion are all made from these values.
 */
import type { Clock } from '../../proto/runtime/clock.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import type { ClientRuntime } from '../connection/connection-pool.ts';
import type { Output } from './output.ts';

export interface CommandOption {
  /** Long name without dashes. */
  readonly name: string;
  /** One letter that means the same. */
  readonly short?: string;
  /** Word for the value in the help; absent for a switch. */
  readonly value?: string;
  readonly description: string;
  readonly default?: string;
  /** May be given several times. */
  readonly repeated?: boolean;
}

/** What is known of a verb before it is loaded. */
export interface CommandSummary {
  /** Words of the verb, as typed: `topic create`. */
  readonly name: string;
  readonly summary: string;
}

export interface Command {
  /** Positional arguments, as shown in the usage line: `<topic>` required, `[topic]` optional. */
  readonly positionals?: readonly string[];
  readonly options: readonly CommandOption[];
  readonly examples: readonly string[];
  /** It goes on when nobody reads what it prints any more. */
  readonly isService?: boolean;
  /** Returns the exit code. Failures are thrown as HighwaterError or UsageError. */
  run(input: CommandContext): Promise<number>;
}

/** A verb with what the table says of it. */
export interface NamedCommand extends CommandSummary, Command {}

export interface CommandContext {
  readonly positionals: readonly string[];
  /** Options as given, or their default. */
  option(name: string): string | undefined;
  /** All values of a repeated option. */
  options(name: string): readonly string[];
  has(name: string): boolean;
  readonly output: Output;
  /** Instead of the process's standard input. */
  readonly stdin?: AsyncIterable<Uint8Array>;
  /** Instead of the process's clock and network. */
  readonly machine?: ClientRuntime;
  /** Aborted by SIGINT and SIGTERM. */
  readonly signal: AbortSignal;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

/** The caller typed something that cannot be meant: exit code 2. */
export class UsageError extends Error {
  override readonly name = 'UsageError';
}

/** Stable exit codes of every verb. */
export const exitCodes = {
  ok: 0,
  /** The operation failed; the message says why. */
  failed: 1,
  /** Wrong use of the command line. */
  usage: 2,
  /** No broker could be reached, or none that reaches an active controller. */
  unreachable: 3,
  /** A check found something wrong: `log verify`, a bad line of `log dump`, a lesson whose claim did not hold. */
  checkFailed: 4,
  /** Ended by SIGINT. */
  interrupted: 130,
} as const;

/** What a verb waits by: the clock of the machine that it was given, or the real one. */
export function clockOf({ machine }: Pick<CommandContext, 'machine'>): Clock {
  return machine?.clock ?? nodeClock;
}
