/**
 * Explains on stderr why a command is waiting. The client retries silently, so without these
 * messages an outage would look like a hang. The `report*` watchers run until they are disposed.
 */

import type { Client } from '../../../client/client.ts';
import type { ClientLogger } from '../../../client/client-log.ts';
import type { ProducerRetry } from '../../../client/producer/producer-options.ts';
import { effectiveReadFrom } from '../../../client/reader/fetcher.ts';
import type { Reader } from '../../../client/reader/reader.ts';
import { type ReaderOptions, readerSettings } from '../../../client/reader/reader-options.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { type CommandContext, commandClock } from './command.ts';
import type { Output } from './output.ts';

const checkIntervalMs = 1_000;
const retryReportIntervalMs = 5_000;
/** How often commands poll the progress of a drain, removal or reassignment. */
export const pollIntervalMs = 500;
/**
 * How long in-flight sends may take to complete after Ctrl-C. Their connections are open, so that
 * takes two round trips.
 */
export const interruptGraceMs = 2_000;

/** Reports the start and the end of each period in which no broker is reachable. */
export function reportOutages(context: CommandContext, client: Client): Disposable {
  let isReported = false;
  return checkPeriodically(context, () => {
    const { outage } = client;
    if (outage !== undefined && !isReported)
      context.output.note(`no broker is reachable: ${outage.message} [${outage.code}]; retrying`);
    if (outage === undefined && isReported) context.output.note('reconnected to the cluster');
    isReported = outage !== undefined;
  });
}

/** Reports a partition of `reader` once each time it loses its leader. */
export function reportLeaderless(
  context: CommandContext,
  topic: string,
  reader: Reader,
): Disposable {
  let reported = new Set<number>();
  return checkPeriodically(context, () => {
    const leaderless = reader.leaderlessPartitions;
    const [first, ...others] = leaderless.filter((partition) => !reported.has(partition));
    reported = new Set(leaderless);
    if (first === undefined) return;
    // Summarize, because a failed broker may have led thousands of partitions.
    const more = others.length === 0 ? 'has' : `and ${others.length} more have`;
    context.output.note(`${topic}/${first} ${more} no leader [LEADER_NOT_AVAILABLE]; retrying`);
  });
}

/** Reports once each time the node selected with `--read-from` becomes fenced. */
export function reportFencedReplica(
  context: CommandContext,
  options: ReaderOptions,
  client: Client,
): Disposable {
  const node = effectiveReadFrom(readerSettings(options));
  let isReported = false;
  return checkPeriodically(context, () => {
    const isFenced = typeof node === 'number' && client.isFenced(node);
    if (isFenced && !isReported)
      context.output.note(
        `${options.topic}: waiting for node ${node}, which is fenced. Use --read-from nearest to read from another replica.`,
      );
    isReported = isFenced;
  });
}

/** Returns a rate-limited `onRetry` callback. A producer may retry a send for two minutes. */
export function createRetryReporter({ output }: CommandContext): (retry: ProducerRetry) => void {
  let reportedAtMs = Number.NEGATIVE_INFINITY;
  return ({ topic, partition, error }) => {
    const nowMs = performance.now();
    if (nowMs - reportedAtMs < retryReportIntervalMs) return;
    reportedAtMs = nowMs;
    output.note(
      `write to ${topic}/${partition} is delayed: ${error.message} [${error.code}]; retrying`,
    );
  };
}

/** Warns that a description may be stale: without a controller, brokers get no metadata updates. */
export function warnIfStale(output: Output, subject: string, controller: number | undefined): void {
  if (controller === undefined)
    output.note(
      `The broker knows of no active controller. Showing the last known state of the ${subject}.`,
    );
}

/** Polls `countRemaining` until it returns 0, and prints a line whenever the count changes. */
export async function pollUntilZero(
  context: CommandContext,
  countRemaining: () => Promise<number>,
  formatProgress: (remaining: number) => string,
): Promise<void> {
  let reported = -1;
  for (;;) {
    const remaining = await countRemaining();
    if (remaining === 0) return;
    if (remaining !== reported) context.output.note(formatProgress(remaining));
    reported = remaining;
    await sleep(commandClock(context), pollIntervalMs, context.signal);
  }
}

function checkPeriodically(context: CommandContext, check: () => void): Disposable {
  const clock = commandClock(context);
  const onTimer = (): void => {
    timer = clock.after(checkIntervalMs, onTimer);
    check();
  };
  let timer = clock.after(checkIntervalMs, onTimer);
  return { [Symbol.dispose]: () => timer.cancel() };
}

/** Prints the client's warnings, except about the stalls that the commands report themselves. */
export function warningLogger({ output }: CommandContext): ClientLogger {
  const ignore = (): void => undefined;
  return {
    debug: ignore,
    info: ignore,
    warn({ code = '' }: { code?: string }, message) {
      if (code === 'HIGHWATER_CONNECTION_STALLED') return;
      const isUnreported = /\[(CORRUPT_LOG|REMOTE_STORAGE_UNAVAILABLE|OVERLOADED)\]/.test(message);
      if (isUnreported || !/_(SEND|FETCH|REQUEST)_STALLED$/.test(code))
        output.note(`warning: ${message}`);
    },
  };
}
