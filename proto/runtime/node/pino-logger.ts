/** JSON lines by pino. */
import { type DestinationStream, type Logger as PinoLogger, pino } from 'pino';
import type { LogFields, Logger } from '../logger.ts';
import { LogStream } from './log-stream.ts';

export type LogLevel = 'debug' | 'info' | 'warn' | 'error' | 'silent';

/** A logger and the way to get its last lines out before a forced exit. */
export interface FlushableLogger {
  readonly logger: Logger;
  readonly flush: () => void;
}

/** One for the process, however many nodes it runs: their lines stay whole. */
let standardError: LogStream | undefined;

/** Lines to standard error, where commands print no results. */
export function pinoLogger(level: LogLevel): FlushableLogger {
  standardError ??= new LogStream(2);
  const stream = standardError;
  return { logger: loggerTo(stream, level), flush: () => stream.flush() };
}

/** Lines to any stream. */
export function loggerTo(stream: DestinationStream, level: LogLevel): Logger {
  const options = {
    level,
    base: null,
    timestamp: () => `,"time":"${new Date().toISOString()}"`,
    formatters: { level: (label: string) => ({ level: label }) },
    serializers: { error: describeError },
  };
  return wrap(pino(options, stream));
}

/** Its type is its own name: pino would take that of its class, which a bundler changes. */
function describeError(error: unknown): unknown {
  return error instanceof Error ? { ...pino.stdSerializers.err(error), type: error.name } : error;
}

function wrap(inner: PinoLogger): Logger {
  const line = (event: string, fields: LogFields | undefined) => ({ event, ...fields });
  return {
    debug: (event, message, fields) => inner.debug(line(event, fields), message),
    info: (event, message, fields) => inner.info(line(event, fields), message),
    warn: (event, message, fields) => inner.warn(line(event, fields), message),
    error: (event, message, fields) => inner.error(line(event, fields), message),
    with: (fields) => wrap(inner.child(fields)),
  };
}
