/**
 * Transfers quorum leadership to a standby when needed brokers can reach that standby but not the
 * active controller (rule isolated-controller-yields). The decision is made in `state/core/reachability.ts`.
 */

import { controlMethods } from '../../proto/link/methods.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Clock, Timer } from '../../proto/runtime/clock.ts';
import type { LinkEndpoint } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { EventJournal } from '../events/event-journal.ts';
import type { Quorum } from '../raft/quorum.ts';
import {
  type BetterStandby,
  checkReachability,
  createReachabilityState,
  missingBrokers,
  type Reachability,
} from '../state/core/reachability.ts';
import type { MetadataStateMachine } from '../state/metadata-state-machine.ts';
import { type ConnectedNodes, callController } from './connections.ts';

export interface ReachabilityMonitorOptions {
  readonly nodeId: NodeId;
  readonly quorum: Quorum;
  readonly stateMachine: MetadataStateMachine;
  readonly connectedNodes: ConnectedNodes;
  readonly journal: EventJournal;
  readonly endpoint: LinkEndpoint;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Long enough for every controller to time out an unresponsive link between two checks. */
const checkIntervalMs = 2_000;
/** One round trip, on the link that Raft keeps open. */
const queryTimeoutMs = 1_000;

export class ReachabilityMonitor {
  readonly #options: ReachabilityMonitorOptions;
  readonly #state = createReachabilityState();
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: ReachabilityMonitorOptions) {
    this.#options = options;
  }

  start(): void {
    this.#timer = this.#options.clock.after(checkIntervalMs, () => void this.#check());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  async #check(): Promise<void> {
    const { quorum, stateMachine, connectedNodes, clock } = this.#options;
    const isDue =
      quorum.isActive && missingBrokers(stateMachine.image, connectedNodes.nodeIds).length > 0;
    const responses = isDue ? await this.#queryStandbys() : [];
    if (this.#isClosed) return;
    const reach = {
      own: connectedNodes.nodeIds,
      standbys: new Map(quorum.isActive ? responses : []),
    };
    const better = checkReachability(this.#state, stateMachine.image, reach, clock.now());
    if (better !== undefined) this.#transferLeadership(better);
    this.start();
  }

  /** Omits standbys that do not respond or do not support the request, so they are never chosen. */
  async #queryStandbys(): Promise<Reachability['standbys']> {
    const { quorum, nodeId } = this.#options;
    const responses = new Map<NodeId, readonly NodeId[]>();
    const queries = quorum.status.voters
      .filter((to) => to.nodeId !== nodeId)
      .map(async (to) => {
        const call = { to, timeoutMs: queryTimeoutMs };
        const { nodeIds } = await callController(
          this.#options,
          call,
          controlMethods.readCallers,
          {},
        );
        responses.set(to.nodeId, nodeIds);
      });
    await Promise.allSettled(queries);
    return responses;
  }

  #transferLeadership({ standby, gained }: BetterStandby): void {
    const { nodeId, quorum, journal, stateMachine, logger } = this.#options;
    const event = {
      kind: 'controller-unreachable',
      subject: `controller ${nodeId}`,
      reason: `some brokers can reach controller ${standby} but not this controller; transferring quorum leadership`,
      details: { brokers: gained.join(','), successor: standby },
    } as const;
    journal.add([event], stateMachine.image.revision);
    quorum.transferTo(standby).catch((caught: unknown) => {
      const { code, message } = HighwaterError.from(caught);
      const text =
        'Failed to transfer quorum leadership to a controller that more brokers can reach.';
      logger.warn('controller-transfer-failed', text, { successor: standby, code, message });
    });
  }
}
