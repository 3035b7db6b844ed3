/** A Logger that writes JSON lines with pino. */

import { write, writeSync } from 'node:fs';
import { type DestinationStream, type Logger as PinoLogger, pino } from 'pino';
import {
  type LogFields,
  type Logger,
  type LogLevel,
  type LogThreshold,
  logLevels,
} from '../logger.ts';

/** Call `flush` before a forced exit to write buffered lines. */
interface FlushableLogger {
  readonly logger: Logger;
  readonly flush: () => void;
}

/** Shared by all nodes in the process, so that their lines never interleave. */
let standardError: LogStream | undefined;

/** Creates a logger for stderr. Commands use stdout for their results. */
export function pinoLogger(threshold: LogThreshold): FlushableLogger {
  standardError ??= new LogStream(2);
  const stream = standardError;
  return { logger: loggerTo(stream, threshold), flush: () => stream.flush() };
}

/** Creates a logger for any stream. */
export function loggerTo(stream: DestinationStream, threshold: LogThreshold): Logger {
  const options = {
    level: 'debug',
    base: null,
    timestamp: () => `,"time":"${new Date().toISOString()}"`,
    formatters: { level: (label: string) => ({ level: label }) },
    serializers: { error: describeError },
  };
  return wrap(pino(options, stream), threshold);
}

/** Logs `error.name` as the type. pino would use the class name, which a bundler can change. */
function describeError(error: unknown): unknown {
  return error instanceof Error ? { ...pino.stdSerializers.err(error), type: error.name } : error;
}

/** Filters by level here, because pino's child loggers may keep the level that they were created with. */
function wrap(inner: PinoLogger, threshold: LogThreshold): Logger {
  const at = (level: LogLevel) => (event: string, message: string, fields?: LogFields) => {
    if (logLevels.indexOf(level) >= logLevels.indexOf(threshold.level))
      inner[level]({ event, ...fields }, message);
  };
  return {
    debug: at('debug'),
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
    with: (fields) => wrap(inner.child(fields), threshold),
  };
}

const maxBufferedLength = 16 * 1024 * 1024;
const maxChunkLength = 64 * 1024;
const retryDelayMs = 100;
/** How long an exiting process waits for a slow reader. */
const flushTimeoutMs = 2_000;
const flushRetryDelayMs = 10;

const emptyBuffer = Buffer.alloc(0);

/**
 * Writes log lines without blocking. If the reader has stalled or the disk is full, lines are
 * buffered up to a limit and then dropped. Logging never crashes the process or keeps it alive.
 */
class LogStream {
  readonly #descriptor: number;
  /** The bytes being written or awaiting a retry. */
  #current: Buffer = emptyBuffer;
  #isWriting = false;
  #isRetryScheduled = false;
  /** Buffered output, oldest first. */
  #chunks: string[] = [];
  #bufferedLength = 0;

  constructor(descriptor: number) {
    this.#descriptor = descriptor;
    process.once('exit', () => this.flush());
  }

  write(line: string): void {
    if (this.#bufferedLength + line.length > maxBufferedLength) return;
    this.#bufferedLength += line.length;
    const last = this.#chunks.at(-1) ?? '';
    if (last === '' || last.length + line.length > maxChunkLength) this.#chunks.push(line);
    else this.#chunks[this.#chunks.length - 1] = last + line;
    this.#writeNext();
  }

  /** Writes the remaining output synchronously, waiting up to `flushTimeoutMs` for a full pipe. */
  flush(): void {
    const remaining = [
      this.#isWriting ? emptyBuffer : this.#current,
      Buffer.from(this.#chunks.join('')),
    ];
    if (!this.#isWriting) this.#current = emptyBuffer;
    this.#chunks = [];
    this.#bufferedLength = 0;
    writeBlocking(this.#descriptor, Buffer.concat(remaining));
  }

  #writeNext(): void {
    if (this.#isWriting || this.#isRetryScheduled) return;
    if (this.#current.length === 0) {
      const chunk = this.#chunks.shift() ?? '';
      this.#bufferedLength -= chunk.length;
      this.#current = Buffer.from(chunk);
    }
    if (this.#current.length === 0) return;
    this.#isWriting = true;
    write(this.#descriptor, this.#current, (error, written) => {
      this.#current = this.#current.subarray(error === null ? written : 0);
      this.#isWriting = false;
      if (error === null) this.#writeNext();
      else this.#scheduleRetry();
    });
  }

  #scheduleRetry(): void {
    this.#isRetryScheduled = true;
    setTimeout(() => {
      this.#isRetryScheduled = false;
      this.#writeNext();
    }, retryDelayMs).unref();
  }
}

function writeBlocking(descriptor: number, bytes: Buffer): void {
  const deadlineMs = performance.now() + flushTimeoutMs;
  for (let at = 0; at < bytes.length;) {
    try {
      at += writeSync(descriptor, bytes, at);
    } catch (caught) {
      const isFullPipe = (caught as NodeJS.ErrnoException).code === 'EAGAIN';
      if (!isFullPipe || performance.now() > deadlineMs) return;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, flushRetryDelayMs);
    }
  }
}
