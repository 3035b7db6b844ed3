/**
 * Requests that were refused, or found nothing to do. An earlier attempt of one may still be under way through another
 * broker: judged anew, it would be applied after its caller has had the answer and gone on (rule 6.13).
 *
 * Lives in memory: to commit these would let whoever asks in vain push out the memory of what was applied.
 */
import type { ForwardRequest } from '../proto/generated/highwater/peer/v1/control.ts';
import { HighwaterError } from '../proto/model/errors.ts';
import { limits } from '../proto/model/limits.ts';
import { crc32c } from '../proto/records/crc32c.ts';
import type { Committed, Decision, DecisionQueue } from './decision-queue.ts';
import { decided, type Outcome } from './state/core/decision.ts';
import { rememberedAnswer, requestIdRefusal } from './state/core/requests.ts';

export class UnappliedRequests<Answer extends { readonly bytes: Uint8Array }> {
  readonly #queue: DecisionQueue;
  /** The oldest first. */
  readonly #outcomes = new Map<string, Outcome<Answer>>();

  constructor(queue: DecisionQueue) {
    this.#queue = queue;
  }

  /** Decides an attempt, or answers it as the one before. */
  async decide(
    requestId: string,
    message: ForwardRequest,
    decide: Decision<Answer>,
  ): Promise<Committed<Answer>> {
    // What follows a dry run or a refusal under the same id is no attempt of that.
    const key = `${message.path} ${crc32c(message.request)} ${requestId}`;
    const isNamed = requestId !== '' && requestIdRefusal(requestId) === undefined;
    let isNoted = false;
    try {
      const committed = await this.#queue.decideForClient((image) => {
        // Another controller may have applied it since.
        if (rememberedAnswer(image, requestId) !== undefined) return decide(image);
        const before = this.#outcomes.get(key);
        if (before !== undefined) return before;
        const outcome = decide(image);
        isNoted = isNamed && this.#note(key, outcome);
        return outcome;
      });
      // Who has lost its lead may find done already what a later controller has undone.
      if (!committed.isChange) await this.#queue.confirm();
      return committed;
    } catch (caught) {
      // No answer yet: the next attempt is to be judged anew.
      if (isNoted && HighwaterError.from(caught).retriable) this.#outcomes.delete(key);
      throw caught;
    }
  }

  #note(key: string, outcome: Outcome<Answer>): boolean {
    const isRefused = outcome.kind === 'refused';
    if (!isRefused && outcome.records.length > 0) return false;
    const { length } = isRefused ? JSON.stringify(outcome) : outcome.response.bytes;
    if (length > limits.maxRememberedResponseBytes) return false;
    this.#outcomes.set(key, isRefused ? outcome : decided(outcome.response));
    const [oldest = ''] = this.#outcomes.keys();
    if (this.#outcomes.size > limits.maxRememberedRequests) this.#outcomes.delete(oldest);
    return true;
  }
}
