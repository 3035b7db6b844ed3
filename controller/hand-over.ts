/** Handing the lead of the quorum over before this controller ends, so that nobody waits for an election. */
import { HighwaterError } from '../proto/model/errors.ts';
import type { Clock } from '../proto/runtime/clock.ts';
import type { Quorum } from './raft/driver.ts';

/** Between two looks at a hand-over that an operator has asked for. */
const lookMs = 20;

/** To the voter that has most of the log; the quorum bounds how long this takes. */
export async function resignLeadership(quorum: Quorum, clock: Clock): Promise<void> {
  for (;;) {
    const { role, leader, voters, progress } = quorum.status;
    if (role !== 'leader') return;
    const others = voters.filter(({ nodeId }) => nodeId !== leader);
    const [best] = others.sort((a, b) => (progress.get(b.id) ?? 0) - (progress.get(a.id) ?? 0));
    if (best === undefined) return;
    try {
      return await quorum.transferTo(best.nodeId);
    } catch (caught) {
      // An operator's that is under way does as well, or comes to nothing by its deadline.
      const isRefused = HighwaterError.from(caught).code === 'INVALID_VOTERS';
      if (!isRefused || !isHandingOver(quorum)) throw caught;
    }
    await new Promise<void>((resolve) => void clock.after(lookMs, resolve));
  }
}

function isHandingOver({ state: { role } }: Quorum): boolean {
  return role.kind === 'leader' && role.transfer !== undefined;
}
