import type { LogContext } from '../log-context.ts';
import type { LogWriter } from './log-writer.ts';

/**
 * A part of a `PartitionLog` that needs the log's writer, which is hidden from everyone else. `Log` lists
 * the other parts that it may use.
 */
export abstract class LogPart<Log> {
  protected readonly context: LogContext;
  protected readonly log: Log;
  protected readonly writer: LogWriter;

  constructor(context: LogContext, log: Log, writer: LogWriter) {
    this.context = context;
    this.log = log;
    this.writer = writer;
  }
}
