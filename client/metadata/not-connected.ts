/** Why a client that has just been opened has not met its cluster. */
import { HighwaterError } from '../../proto/model/errors.ts';
import { certificateTrouble, probableCause } from '../connection/foreign-answer.ts';
import type { MetadataWatch } from './metadata-watch.ts';

export interface Attempt {
  /** The addresses that were given, as one text. */
  readonly brokers: string;
  readonly connectTimeoutMs: number;
  readonly hasCertificate: boolean;
}

/** Of what was heard, that which says most: an answer, then a refusal, then a failed connection. */
export function notConnected(watch: MetadataWatch, attempt: Attempt): HighwaterError {
  const { lastHeard, firstDenial } = watch;
  if (lastHeard !== undefined)
    return new HighwaterError(
      'CONTROLLER_NOT_AVAILABLE',
      `${lastHeard} answered, but no controller has registered it since its start`,
      { outcome: 'not-written', facts: { unregistered: lastHeard } },
    );
  if (firstDenial === undefined) return noneAnswered(watch.lastError, attempt);
  const { address, error: cause } = firstDenial;
  const told = { cause, outcome: 'not-written', facts: { brokers: attempt.brokers } } as const;
  return new HighwaterError(cause.code, `${address} refuses this client: ${cause.message}`, told);
}

function noneAnswered(cause: HighwaterError | undefined, attempt: Attempt): HighwaterError {
  const { brokers, connectTimeoutMs, hasCertificate } = attempt;
  const certificate = cause && certificateTrouble(cause);
  // Without a cause the first attempt was still under way: the time may be what is wrong.
  const why = cause
    ? `: ${probableCause(cause, hasCertificate)}`
    : ` within ${connectTimeoutMs} ms`;
  const facts = {
    brokers,
    ...(hasCertificate && { hasCertificate }),
    ...(certificate && { certificate }),
  };
  const code = cause?.retriable === false ? cause.code : 'CONNECTION_LOST';
  return new HighwaterError(code, `none of ${brokers} answered${why}`, {
    cause,
    outcome: 'not-written',
    facts,
  });
}
