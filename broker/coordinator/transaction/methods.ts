/** The calls between a transaction coordinator and the brokers that lead its participants. */

import {
  InquireTransactionRequest,
  InquireTransactionResponse,
  VerifyTransactionRequest,
  VerifyTransactionResponse,
  WriteMarkerRequest,
  WriteMarkerResponse,
} from '../../../proto/generated/highwater/peer/v1/transaction.ts';
import type { StoredParticipant } from '../../../proto/generated/highwater/transaction/v1/records.ts';
import {
  ListTransactionsRequest,
  ListTransactionsResponse,
} from '../../../proto/generated/highwater/v1/transaction.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Participant } from './core/transaction-state.ts';
import { isParticipant } from './record-codec.ts';

export const transactionMethods = {
  verify: { number: 10, request: VerifyTransactionRequest, response: VerifyTransactionResponse },
  writeMarker: { number: 11, request: WriteMarkerRequest, response: WriteMarkerResponse },
  inquire: { number: 12, request: InquireTransactionRequest, response: InquireTransactionResponse },
  list: { number: 13, request: ListTransactionsRequest, response: ListTransactionsResponse },
};

/** Long enough for a failover. Every caller has its own retry beyond this. */
export const transactionCallTimeoutMs = 5_000;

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
