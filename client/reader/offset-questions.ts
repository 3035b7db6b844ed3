/**
 * Questions about offsets to the leaders of partitions. Those that come up in one turn go to each
 * broker in one call: whoever opens a topic of a thousand partitions asks each leader once.
 */
import {
  fetchService,
  type OffsetAnswer,
  type OffsetQuery,
} from '../../proto/generated/highwater/v1/fetch.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { yieldToEventLoop } from '../../proto/runtime/time-slicing.ts';
import type { ClientRuntime, ConnectionPool } from '../connection/connection-pool.ts';
import { raceAbort } from '../waiting.ts';
import { SharedPauses } from './shared-pauses.ts';

/** A call that leaves when this turn is over. */
interface Call {
  readonly queries: OffsetQuery[];
  readonly answers: Promise<readonly OffsetAnswer[]>;
  /** The same for each who asks, until it gives up: a signal looks through all its listeners for each that is added. */
  readonly awaited: Map<AbortSignal, Call['answers']>;
}

/** Who answers: the leader as it thinks it is, or one that proves it first. */
export type OffsetLevel = 'leader' | 'linearizable';

/** How long a leader is given for one question. */
export const listOffsetsTimeoutMs = 5_000;
const backoff = { minMs: 20, maxMs: 500 };
/** Questions of one call; the rest go in further ones at the same time. */
const questionsPerCall = 1_000;

/** Shared by all readers of one client. */
export class ListOffsetsBatcher {
  readonly #channels: ConnectionPool;
  readonly #machine: ClientRuntime;
  readonly #calls = new Map<string, Call>();
  readonly #pauses = new WeakMap<AbortSignal, SharedPauses>();

  constructor(channels: ConnectionPool, machine: ClientRuntime) {
    this.#channels = channels;
    this.#machine = machine;
  }

  /** One attempt: what the broker says of this partition, be it a failure. Rejects with why it did not answer. */
  async query(
    address: string,
    query: OffsetQuery,
    { level, signal }: { readonly level: OffsetLevel; readonly signal?: AbortSignal },
  ): Promise<OffsetAnswer> {
    const call = this.#callTo(address, level);
    const at = call.queries.push(query) - 1;
    const answer = (await answersFor(call, signal))[at];
    if (answer !== undefined) return answer;
    throw new HighwaterError('INTERNAL', 'an answer without this partition');
  }

  /** Before the next attempt: the questions of one asker that failed together make one call again. */
  backOff(failures: number, signal: AbortSignal): Promise<void> {
    const pauses = this.#pauses.get(signal) ?? new SharedPauses(this.#machine, backoff, signal);
    this.#pauses.set(signal, pauses);
    return pauses.after(failures);
  }

  #callTo(address: string, level: OffsetLevel): Call {
    const key = `${level} ${address}`;
    const begun = this.#calls.get(key);
    if (begun !== undefined && begun.queries.length < questionsPerCall) return begun;
    const queries: OffsetQuery[] = [];
    const turn = yieldToEventLoop(this.#machine.clock);
    const answers = turn.then(async () => {
      this.#calls.delete(key);
      const request = { partitions: queries, level };
      const limits = { deadlineMs: listOffsetsTimeoutMs };
      return (await this.#channels.call(address, fetchService.listOffsets, request, limits))
        .partitions;
    });
    const call: Call = { queries, answers, awaited: new Map() };
    this.#calls.set(key, call);
    return call;
  }
}

function answersFor(call: Call, signal: AbortSignal | undefined): Call['answers'] {
  if (signal === undefined) return call.answers;
  const answers = call.awaited.get(signal) ?? raceAbort(call.answers, signal);
  call.awaited.set(signal, answers);
  return answers;
}
