/**
 * A structured logger. `event` is a stable kebab-case name, `message` is a sentence, and `fields`
 * holds IDs and numbers. Never log per record. The `info` level must be enough to reconstruct an
 * incident.
 */
export interface Logger {
  debug(event: string, message: string, fields?: LogFields): void;
  info(event: string, message: string, fields?: LogFields): void;
  warn(event: string, message: string, fields?: LogFields): void;
  error(event: string, message: string, fields?: LogFields): void;
  /** A logger that adds these fields to each line. */
  with(fields: LogFields): Logger;
}

export type LogFields = Readonly<Record<string, unknown>>;

/** From the most verbose to the least. */
export const logLevels: readonly LogLevel[] = ['debug', 'info', 'warn', 'error', 'silent'];
/** The minimum level of the messages that a node logs. */
export type LogLevel = 'debug' | 'info' | 'warn' | 'error' | 'silent';

/** The level of a logger and of all that `with` derives from it. Assign to it to change them all. */
export interface LogThreshold {
  level: LogLevel;
}

/** Discards all output. */
export const silentLogger: Logger = {
  debug() {},
  info() {},
  warn() {},
  error() {},
  with: () => silentLogger,
};
