/** What a verb that reads says while partitions have no leader: a reader waits for one in silence. */
import { nodeClock } from '../../proto/ports/node/node-clock.ts';
import type { Reader } from '../reader/reader.ts';
import type { VerbInput } from './verb.ts';

const lookMs = 1_000;

/** Until it is disposed of, tells of a partition once for each time that it is found to have lost its leader. */
export function leaderNotes(
  { output, machine }: VerbInput,
  topic: string,
  reader: Reader,
): Disposable {
  const clock = machine?.clock ?? nodeClock;
  let told = new Set<number>();
  const look = (): void => {
    const missing = reader.withoutLeader;
    const [first, ...others] = missing.filter((partition) => !told.has(partition));
    told = new Set(missing);
    timer = clock.after(lookMs, look);
    if (first === undefined) return;
    // A node that dies may have led thousands.
    const what =
      others.length === 0
        ? 'waits: the partition has'
        : `and ${others.length} more wait: the partitions have`;
    output.note(`${topic}/${first} ${what} no leader [LEADER_NOT_AVAILABLE]; trying again`);
  };
  let timer = clock.after(lookMs, look);
  return { [Symbol.dispose]: () => timer.cancel() };
}
