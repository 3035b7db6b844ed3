/**
 * Forwarded changes carry a request id (rule 6.13): applied once, and a retry is answered as the first
 * time, whichever broker and controller it comes through. The memory is committed with the change.
 */
import type { MetadataImage, RememberedRequest } from '../../../proto/metadata/image.ts';
import { record } from '../../../proto/metadata/records.ts';
import { limits } from '../../../proto/model/limits.ts';
import { revision } from '../../../proto/model/offset.ts';
import { type Outcome, type Refused, refused } from './decision.ts';

/** The answer that was given to this request; undefined: it was not applied, or long ago. */
export function rememberedAnswer(
  image: MetadataImage,
  requestId: string,
): RememberedRequest | undefined {
  return requestId === '' ? undefined : image.requests.byId.get(requestId);
}

/**
 * The decision with the memory of its answer in the same change. A refusal is not committed: nothing
 * was applied. Nor is what changed nothing, unless it `wasDone` elsewhere.
 */
export function remembering<Response>(
  outcome: Outcome<Response>,
  requestId: string,
  answer: RememberedRequest['answer'],
  wasDone = false,
): Outcome<Response> {
  if (outcome.kind === 'refused' || requestId === '') return outcome;
  const refusal = requestIdRefusal(requestId);
  if (refusal !== undefined) return refusal;
  const isChange = wasDone || outcome.records.length > 0;
  if (!isChange || answer.length > limits.maxRememberedResponseBytes) return outcome;
  const done = record('requestDone', { requestId, answer, revision: revision(0) });
  return { ...outcome, records: [...outcome.records, done] };
}

/** Undefined for an id that can be remembered. */
export function requestIdRefusal(requestId: string): Refused | undefined {
  if (requestId.length <= limits.maxClientIdBytes) return undefined;
  const expected = `expected up to ${limits.maxClientIdBytes}`;
  return refused('INVALID_REQUEST', `a request id of ${requestId.length} characters; ${expected}`);
}
