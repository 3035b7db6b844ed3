/** Whether there is a topic or partition that the metadata does not show: asked for as long as its first record may wait. */
import { HighwaterError } from '../../proto/model/errors.ts';
import { forwardAbort } from '../../proto/runtime/abort.ts';
import type { ClientContext } from '../client-context.ts';
import { awaitTopic } from '../metadata/topic-lookup.ts';
import { nameOf, type UnknownPlace } from './waiting-line.ts';

/** Undefined once the view shows the topic, as new as the question; else why nothing can be sent to it. */
export async function askForTopic(
  parts: ClientContext,
  { topic, partition }: UnknownPlace,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<HighwaterError | undefined> {
  const end = new AbortController();
  let isLate = false;
  const timer = parts.runtime.clock.after(timeoutMs, () => {
    isLate = true;
    end.abort();
  });
  const stopListening = forwardAbort(end, signal);
  let last: HighwaterError | undefined;
  try {
    for (;;) {
      try {
        await awaitTopic(parts, topic, { partition, signal: end.signal });
        return undefined;
      } catch (caught) {
        const error = HighwaterError.from(caught);
        if (isLate) return lateError({ topic, partition }, last);
        if (!error.retriable || signal.aborted) return error;
        last = error;
      }
    }
  } finally {
    timer.cancel();
    stopListening();
  }
}

function lateError(place: UnknownPlace, last: HighwaterError | undefined): HighwaterError {
  const what = place.partition === undefined ? 'topic' : 'partition';
  const why = last === undefined ? '' : `; the last answer: ${last.message}`;
  return new HighwaterError(
    'DEADLINE_EXCEEDED',
    `nobody said in time whether there is a ${what} ${JSON.stringify(nameOf(place))}${why}`,
    { outcome: 'not-written', ...(last === undefined ? {} : { cause: last }) },
  );
}
