/**
 * A control stream to every controller, opened again after a pause when it breaks. Who is active is
 * not known here; callers name a controller. A controller that has become the active one says so on
 * these streams, so that nobody waits for the next heartbeat to find out.
 *
 * Calls by which clients move many bytes have a second stream. Streams of a link take turns and are blocked each
 * by itself: on the first, heartbeats would wait behind those bytes, and answers to elections be refused.
 */

import { ActiveNotice } from '../../proto/generated/highwater/peer/v1/control.ts';
import {
  type ControlMethod,
  callControl,
  controlMethods,
  controlNotices,
} from '../../proto/link/control-methods.ts';
import { type LinkRequests, openRequests } from '../../proto/link/requests.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits.ts';
import type { Term } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/ports/clock.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/ports/link.ts';
import type { Logger } from '../../proto/ports/logger.ts';

export interface ControllerLinksOptions {
  readonly endpoint: LinkEndpoint;
  /** To begin with. */
  readonly controllers: readonly PeerAddress[];
  readonly clock: Clock;
  readonly logger: Logger;
  onDown(controller: NodeId): void;
  /** A controller says that it has become the active one. */
  onActive?(controller: NodeId, term: Term): void;
}

/** Before a controller is called again that closed the stream at once; dials are paced by the link. */
const retryMs = 100;

/** As large as clients like, or their answers are. */
const bulky: ReadonlySet<unknown> = new Set([controlMethods.forward, controlMethods.readEvents]);
/** Made as often as clients like. */
const forClients: ReadonlySet<unknown> = new Set([...bulky, controlMethods.readCommitted]);
/** The rest of what may wait on a stream is for this broker's own calls: without heartbeats it would be fenced. */
const forClientsMax = limits.linkRequestsMax * 0.75;

/** Failures of one attempt that say nothing of what was asked. */
const passing: ReadonlySet<string> = new Set([
  'NOT_CONTROLLER',
  'OUTCOME_UNKNOWN',
  'CONNECTION_LOST',
  'CONTROLLER_NOT_AVAILABLE',
  'DEADLINE_EXCEEDED',
  'SHUTTING_DOWN',
]);

/** True if another controller, or the same one later, may answer what was asked; false: this is the answer. */
export function isPassing({ code }: HighwaterError): boolean {
  return passing.has(code);
}

export class ControllerLinks {
  readonly #own: ControllerStreams;
  readonly #bulk: ControllerStreams;

  constructor(options: ControllerLinksOptions) {
    this.#own = new ControllerStreams(options);
    const unheard = (): void => undefined;
    this.#bulk = new ControllerStreams({ ...options, onDown: unheard, onActive: unheard });
  }

  get nodeIds(): readonly NodeId[] {
    return this.#own.nodeIds;
  }

  /** Opens a stream to every controller: whichever becomes the active one can say so. */
  reach(): void {
    for (const nodeId of this.nodeIds) this.#own.requestsTo(nodeId);
  }

  /** Keeps streams to these. One to a controller that moved or went is closed. */
  follow(controllers: readonly PeerAddress[]): void {
    this.#own.follow(controllers);
    this.#bulk.follow(controllers);
  }

  call<Request, Response>(
    at: NodeId,
    method: ControlMethod<Request, Response>,
    message: Request,
    deadlineMs: number,
  ): Promise<Response> {
    const requests = (bulky.has(method) ? this.#bulk : this.#own).requestsTo(at);
    if (requests === undefined) {
      return Promise.reject(
        new HighwaterError('CONTROLLER_NOT_AVAILABLE', `controller ${at} cannot be reached now`),
      );
    }
    if (forClients.has(method) && requests.unansweredCount >= forClientsMax) {
      const text = `${forClientsMax} calls wait for controller ${at}`;
      return Promise.reject(new HighwaterError('OVERLOADED', text));
    }
    return callControl(requests, method, message, deadlineMs);
  }

  close(): void {
    this.#own.close();
    this.#bulk.close();
  }
}

/** One stream to each controller, opened when it is needed. */
class ControllerStreams {
  readonly #options: ControllerLinksOptions;
  readonly #open = new Map<NodeId, LinkRequests>();
  readonly #resting = new Set<NodeId>();
  #controllers: readonly PeerAddress[];
  #isClosed = false;

  constructor(options: ControllerLinksOptions) {
    this.#options = options;
    this.#controllers = options.controllers;
  }

  get nodeIds(): readonly NodeId[] {
    return this.#controllers.map((controller) => controller.nodeId);
  }

  follow(controllers: readonly PeerAddress[]): void {
    const before = this.#controllers;
    this.#controllers = controllers;
    for (const [nodeId, requests] of this.#open) {
      const was = addressOf(before, nodeId);
      const is = addressOf(controllers, nodeId);
      if (is?.host !== was?.host || is?.port !== was?.port) requests.close();
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const requests of this.#open.values()) requests.close();
  }

  requestsTo(nodeId: NodeId): LinkRequests | undefined {
    const open = this.#open.get(nodeId);
    if (open !== undefined || this.#isClosed || this.#resting.has(nodeId)) return open;
    const to = addressOf(this.#controllers, nodeId);
    if (to === undefined) return undefined;
    const { endpoint, clock, logger } = this.#options;
    let openedMs: number | undefined;
    const requests = openRequests(
      endpoint,
      { to, kind: 'control' },
      {
        notices: new Map([
          [controlNotices.active, ({ header }) => this.#becameActive(nodeId, header)],
        ]),
        onOpen: () => {
          openedMs = clock.now();
        },
        onClose: () => {
          const hasHeld = openedMs !== undefined && clock.now() - openedMs >= retryMs;
          this.#onClose(nodeId, hasHeld);
        },
      },
      { clock, logger },
    );
    this.#open.set(nodeId, requests);
    return requests;
  }

  #becameActive(nodeId: NodeId, header: Buffer): void {
    try {
      this.#options.onActive?.(nodeId, ActiveNotice.decode(header).term);
    } catch (caught) {
      const { message } = HighwaterError.from(caught);
      const text = 'A controller sent a notice that cannot be read.';
      this.#options.logger.warn('notice-refused', text, { controller: nodeId, message });
    }
  }

  #onClose(nodeId: NodeId, hasHeld: boolean): void {
    this.#open.delete(nodeId);
    if (!hasHeld) {
      this.#resting.add(nodeId);
      this.#options.clock.after(retryMs, () => this.#resting.delete(nodeId));
    }
    this.#options.onDown(nodeId);
  }
}

function addressOf(controllers: readonly PeerAddress[], nodeId: NodeId): PeerAddress | undefined {
  return controllers.find((controller) => controller.nodeId === nodeId);
}
