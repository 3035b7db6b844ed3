/**
 * The definition of a CLI command. Argument parsing, `--help` and shell completion are all derived
 * from it.
 */

import type { ClientRuntime } from '../../../client/connection/connection-pool.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import type { Output } from './output.ts';

export interface CommandOption {
  /** Long name without dashes. */
  readonly name: string;
  /** Single-letter alias. */
  readonly short?: string;
  /** Placeholder for the value in `--help`. Omit it for a boolean flag. */
  readonly value?: string;
  readonly description: string;
  readonly default?: string;
  /** Whether the option may be given more than once. */
  readonly repeated?: boolean;
}

/** The part of a command that is available without loading its module. */
export interface CommandSummary {
  /** The command as typed, such as `topic create`. */
  readonly name: string;
  readonly summary: string;
}

export interface Command {
  /** Positional arguments, as shown in the usage line: `<topic>` required, `[topic]` optional. */
  readonly positionals?: readonly string[];
  readonly options: readonly CommandOption[];
  readonly examples: readonly string[];
  /** Marks a long-running command that keeps running after its stdout is closed. */
  readonly isService?: boolean;
  /** Returns the exit code. Failures are thrown as HighwaterError or UsageError. */
  run(context: CommandContext): Promise<number>;
}

export interface NamedCommand extends CommandSummary, Command {}

/** The parsed arguments and the environment of one invocation. */
export interface CommandContext {
  readonly positionals: readonly string[];
  /** Returns the option's value, or its default. */
  option(name: string): string | undefined;
  /** All values of a repeated option. */
  options(name: string): readonly string[];
  /** Whether the option was given on the command line. */
  has(name: string): boolean;
  readonly output: Output;
  /** Replaces `process.stdin`. */
  readonly stdin?: AsyncIterable<Uint8Array>;
  /** Whether a person at a terminal can answer a prompt. */
  readonly isInteractive?: boolean;
  /** Replaces the real clock and network, for example in a simulation. */
  readonly runtime?: ClientRuntime;
  /** Aborted by SIGINT and SIGTERM. */
  readonly signal: AbortSignal;
  readonly environment: Readonly<Record<string, string | undefined>>;
}

/** Invalid arguments or input. The command exits with code 2. */
export class UsageError extends Error {
  override readonly name = 'UsageError';
}

/** Exit codes shared by all commands. Scripts depend on these values. */
export const exitCodes = {
  ok: 0,
  /** The operation failed; the message says why. */
  failed: 1,
  /** Invalid arguments or input. */
  usage: 2,
  /** No broker is reachable, or the broker cannot reach an active controller. */
  unreachable: 3,
  /** A check of logs or of a bucket found corruption, a lesson or benchmark failed, or the cluster needs attention. */
  checkFailed: 4,
  /** `cluster health` found partitions that reject reads or writes. */
  unavailable: 5,
  /** A restore or a promotion has finished without something that it lists. */
  incomplete: 6,
  /** Ended by SIGINT. */
  interrupted: 130,
} as const;

/** Returns the injected clock, or the real one. */
export function commandClock({ runtime }: Pick<CommandContext, 'runtime'>): Clock {
  return runtime?.clock ?? nodeClock;
}
