/** The timeouts and validation of calls between a transaction coordinator and its participants. */

import type { StoredParticipant } from '../../../proto/generated/highwater/transaction/v1/records.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Participant } from './core/transaction-state.ts';
import { isParticipant } from './record-codec.ts';

/** Long enough for a failover. Every caller has its own retry beyond this. */
export const transactionCallTimeoutMs = 5_000;

/**
 * How long a request waits for the previous transaction's markers, which normally take two round trips. It
 * need not grow with latency: after a longer delay, the client retries on CONCURRENT_TRANSACTIONS.
 */
export const markerWaitMs = 1_000;

/** Validates the participant of a request from another broker. */
export function participantOf({
  participant,
}: {
  readonly participant?: StoredParticipant | undefined;
}): Participant {
  if (isParticipant(participant)) return participant;
  throw new HighwaterError(
    'INVALID_REQUEST',
    'the request names no known kind of transaction participant',
  );
}
