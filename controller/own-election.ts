/** Tells the flight recorder when and why this controller has become the active one. */
import type { NodeId } from '../proto/model/ids.ts';
import { revision } from '../proto/model/offset.ts';
import type { Clock } from '../proto/runtime/clock.ts';
import type { EventJournal } from './event-journal.ts';
import type { Quorum } from './raft/driver.ts';
import { whenActive } from './when-active.ts';

export interface OwnElectionOptions {
  readonly nodeId: NodeId;
  readonly quorum: Quorum;
  readonly journal: EventJournal;
  readonly clock: Clock;
}

/** Watches the quorum from here on. */
export function recordControllerElections({
  nodeId,
  quorum,
  journal,
  clock,
}: OwnElectionOptions): void {
  let former: NodeId | undefined;
  /** When the former one ceased to be known as the active one. */
  let lostMs: number | undefined;
  let isHandedOver = false;
  quorum.watch(({ leader }) => {
    const { role } = quorum.state;
    if (role.kind === 'candidate') isHandedOver = role.isTransfer;
    if (leader === undefined || leader === nodeId) {
      lostMs ??= clock.now();
    } else {
      former = leader;
      lostMs = undefined;
    }
  });
  whenActive(quorum, ({ term, appliedIndex }) => {
    const lost = former === undefined ? 'none was known' : 'the former one is not heard any more';
    const reason = isHandedOver ? 'the former one handed over' : lost;
    const evidence = {
      term,
      former: former ?? 'none',
      afterMs: clock.now() - (lostMs ?? clock.now()),
    };
    const subject = `controller ${nodeId}`;
    const event = { kind: 'controller-elected', subject, reason, evidence } as const;
    journal.add([event], revision(appliedIndex));
  });
}
