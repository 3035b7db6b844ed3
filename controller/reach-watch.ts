/** Runs `cut-off-controller.ts`: while brokers are missed, the active controller asks the standbys who reaches them. */
import { controlMethods } from '../proto/link/control-methods.ts';
import { HighwaterError } from '../proto/model/errors.ts';
import type { NodeId } from '../proto/model/ids.ts';
import type { Clock, Timer } from '../proto/runtime/clock.ts';
import type { LinkEndpoint } from '../proto/runtime/link.ts';
import type { Logger } from '../proto/runtime/logger.ts';
import { askController } from './ask-controller.ts';
import type { ConnectedNodes } from './callers.ts';
import type { EventJournal } from './event-journal.ts';
import type { MetadataStateMachine } from './metadata-machine.ts';
import type { Quorum } from './raft/driver.ts';
import {
  type BetterStandby,
  createReach,
  judgeReach,
  missedBrokers,
  type Reach,
} from './state/core/cut-off-controller.ts';

export interface ReachabilityMonitorOptions {
  readonly nodeId: NodeId;
  readonly quorum: Quorum;
  readonly machine: MetadataStateMachine;
  readonly connectedNodes: ConnectedNodes;
  readonly journal: EventJournal;
  readonly endpoint: LinkEndpoint;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Between two looks: by then a link that has fallen silent is given up, at every controller. */
const lookMs = 2_000;
const answerMs = 1_000;

export class ReachabilityMonitor {
  readonly #options: ReachabilityMonitorOptions;
  readonly #state = createReach();
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: ReachabilityMonitorOptions) {
    this.#options = options;
  }

  start(): void {
    this.#timer = this.#options.clock.after(lookMs, () => void this.#look());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  async #look(): Promise<void> {
    const { quorum, machine, connectedNodes: callers, clock } = this.#options;
    const isDue = quorum.isActive && missedBrokers(machine.image, callers.nodeIds).length > 0;
    const answers = isDue ? await this.#askStandbys() : [];
    if (this.#isClosed) return;
    const reach = { own: callers.nodeIds, standbys: new Map(quorum.isActive ? answers : []) };
    const better = judgeReach(this.#state, machine.image, reach, clock.now());
    if (better !== undefined) this.#handOver(better);
    this.start();
  }

  /** One that does not answer is no successor, nor one of a version that does not know the question. */
  async #askStandbys(): Promise<Reach['standbys']> {
    const { quorum, nodeId } = this.#options;
    const answers = new Map<NodeId, readonly NodeId[]>();
    const asked = quorum.status.voters
      .filter((to) => to.nodeId !== nodeId)
      .map(async (to) => {
        const call = { to, deadlineMs: answerMs };
        const { nodeIds } = await askController(
          this.#options,
          call,
          controlMethods.readCallers,
          {},
        );
        answers.set(to.nodeId, nodeIds);
      });
    await Promise.allSettled(asked);
    return answers;
  }

  #handOver({ standby, gained }: BetterStandby): void {
    const { nodeId, quorum, journal, machine, logger } = this.#options;
    const event = {
      kind: 'controller-cut-off',
      subject: `controller ${nodeId}`,
      reason: `brokers that are needed reach controller ${standby} and not this one, which hands over`,
      evidence: { brokers: gained.join(','), successor: standby },
    } as const;
    journal.add([event], machine.image.revision);
    quorum.transferTo(standby).catch((caught: unknown) => {
      const { code, message } = HighwaterError.from(caught);
      const text = 'The controller that more brokers reach has not taken over.';
      logger.warn('controller-hand-over-failed', text, { successor: standby, code, message });
    });
  }
}
