/**
 * How a member leaves its group. If the coordinator has just gone, at the next one: there it is still a member,
 * and would keep its partitions from the others until its session is over.
 */
import { groupService, type MemberMessage } from '../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { backoffDelayMs } from '../../proto/runtime/backoff.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { RpcChannel, RpcHeaders, RpcStream } from '../../proto/runtime/rpc.ts';
import type { ClientContext } from '../client-context.ts';
import { sleep } from '../waiting.ts';
import type { CoordinatorClient } from './group-line.ts';

/** The stream of a member. */
export interface MemberLine {
  readonly channel: RpcChannel;
  stream: RpcStream<MemberMessage> | undefined;
  /** With how it ended. */
  readonly closed: Promise<HighwaterError | undefined>;
}

export interface Leaving {
  readonly open: MemberLine | undefined;
  readonly line: CoordinatorClient;
  /** Undefined if the group never took the member in: then there is nothing to leave at the next one. */
  readonly hello: MemberMessage | undefined;
  readonly deadlineMs: number;
  /** Of the consumer: what is still tried ends with it. */
  readonly signal: AbortSignal;
}

const leave: MemberMessage = { message: { kind: 'leave', value: {} } };
/** How long a coordinator is given to confirm it, and the next one to be found, in any case. */
const leaveMs = 1_000;
const backoff = { minMs: 20, maxMs: 500 };
/** Ends of a stream after which the member simply comes again. */
const passing: ReadonlySet<string> = new Set(['CLOSED', 'CANCELLED', 'INTERNAL', 'UNKNOWN_GROUP']);

/** True if another attempt, at whoever coordinates by then, may do better. */
export function isPassing(error: HighwaterError): boolean {
  return error.retriable || passing.has(error.code);
}

/** Resolves once the member has left, or time is up. */
export async function leaveGroup(parts: ClientContext, leaving: Leaving): Promise<void> {
  const { open, line, hello, deadlineMs, signal } = leaving;
  const { clock } = parts.runtime;
  if (open !== undefined) {
    open.stream?.send(leave);
    const error = await Promise.race([open.closed, silence(clock, leaveMs, signal)]);
    if (error === undefined || !isPassing(error)) return;
    line.lost(open.channel, error);
  }
  if (hello === undefined) return;
  const ms = Math.max(leaveMs, deadlineMs - clock.now());
  await Promise.race([leaveAtNext(parts, line, hello, signal), silence(clock, ms, signal)]);
}

/** A coordinator that says nothing for so long may have lost its power: the next one is asked as well. */
function silence(clock: Clock, ms: number, signal: AbortSignal): Promise<HighwaterError> {
  const error = new HighwaterError('DEADLINE_EXCEEDED', 'the coordinator does not answer');
  return sleep(clock, ms, signal).then(
    () => error,
    () => error,
  );
}

async function leaveAtNext(
  { channels, runtime: machine }: ClientContext,
  line: CoordinatorClient,
  hello: MemberMessage,
  signal: AbortSignal,
): Promise<void> {
  for (let failures = 1; !signal.aborted; failures++) {
    try {
      const channel = await line.coordinator();
      const error = await Promise.race([
        leaveAt(channel, hello, channels.headers),
        silence(machine.clock, failures * leaveMs, signal),
      ]);
      if (error === undefined || !isPassing(error)) return;
      line.lost(channel, error);
    } catch (caught) {
      if (!isPassing(HighwaterError.from(caught))) return;
    }
    const ms = backoffDelayMs(machine.random, failures, backoff);
    await sleep(machine.clock, ms, signal).catch(() => undefined);
  }
}

/** Resolves with how the stream ended: without an error, the member has left. */
function leaveAt(
  channel: RpcChannel,
  hello: MemberMessage,
  headers: RpcHeaders,
): Promise<HighwaterError | undefined> {
  return new Promise((resolve) => {
    const handlers = { onMessage: () => undefined, onClose: resolve };
    const stream = channel.stream(groupService.join, handlers, { headers });
    // A coordinator listens to nobody that it has not met on this stream.
    stream.send(hello);
    stream.send(leave);
  });
}
