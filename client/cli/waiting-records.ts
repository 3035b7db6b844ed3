/** What the verbs that write do about records that nobody acknowledges. */
import type { ProducerRetry } from '../producer/producer-options.ts';
import type { CommandContext } from './command.ts';

const waitNoteMs = 5_000;

/** What is under way at an interrupt has this long: whoever interrupts does not want to wait for a quorum. */
export const interruptedMs = 2_000;

/** Says now and then why records wait: an acknowledgement may take two minutes. */
export function waitNotes({ output }: CommandContext): (retry: ProducerRetry) => void {
  let toldMs = Number.NEGATIVE_INFINITY;
  return ({ topic, partition, error }) => {
    const nowMs = performance.now();
    if (nowMs - toldMs < waitNoteMs) return;
    toldMs = nowMs;
    output.note(`${topic}/${partition} waits: ${error.message} [${error.code}]; trying again`);
  };
}
