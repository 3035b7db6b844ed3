import type { HighwaterError } from '../model/errors.ts';
import { InvariantViolation } from '../model/invariant.ts';
import type { Logger } from '../runtime/logger.ts';

/**
 * Receives unexpected exceptions from handlers. A HighwaterError is a normal response. Anything
 * else is a bug: it is logged, and the client sees only INTERNAL (rule errors-leak-nothing).
 */
export interface ErrorSink {
  readonly logger: Logger;
  /** Lets the owner of the process exit, since its state can no longer be trusted. */
  readonly onInvariantViolation?: ((violation: InvariantViolation) => void) | undefined;
}

export function reportUnexpectedError(sink: ErrorSink, path: string, thrown: unknown): void {
  const text = thrown instanceof Error ? (thrown.stack ?? thrown.message) : String(thrown);
  sink.logger.error('rpc-handler-failed', 'An RPC handler threw an unexpected error.', {
    path,
    error: text,
  });
  if (thrown instanceof InvariantViolation) sink.onInvariantViolation?.(thrown);
}

/** Runs a handler and returns what it threw, if anything. */
export function captureThrown(run: () => void): { readonly thrown: unknown } | undefined {
  try {
    run();
    return undefined;
  } catch (thrown) {
    return { thrown };
  }
}

/** Whether `thrown` is an expected error that can be sent to the client. */
export function isOperationalError(thrown: unknown): thrown is HighwaterError {
  return thrown instanceof Error && thrown.name === 'HighwaterError';
}
