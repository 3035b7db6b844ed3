/**
 * Request streams from a broker to every controller. Callers name the controller; this module does
 * not track which one is active. A newly active controller announces itself on these streams, so
 * brokers need not wait for their next heartbeat to find out.
 *
 * Large client requests use a second stream. Each stream of a peer link has its own flow control,
 * so those requests cannot delay heartbeats or crowd out election reports.
 */

import { ActiveNotice } from '../../proto/generated/highwater/peer/v1/control.ts';
import { callOnStream } from '../../proto/link/calls.ts';
import { controlMethods, controlNotices, type PeerMethod } from '../../proto/link/methods.ts';
import { type LinkRequests, openRequests } from '../../proto/link/requests.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import type { Term } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';

interface ControllerLinksOptions {
  readonly endpoint: LinkEndpoint;
  /** The initial controllers; see `setControllers`. */
  readonly controllers: readonly PeerAddress[];
  readonly clock: Clock;
  readonly logger: Logger;
  onDown?(controller: NodeId): void;
  /** Called when a controller announces that it has become active. */
  onActive?(controller: NodeId, term: Term): void;
}

/** The delay before reopening a stream that closed at once. The peer link has its own backoff. */
const retryMs = 100;

/** Methods whose request or response size is controlled by clients. */
const bulkMethods: ReadonlySet<unknown> = new Set([
  controlMethods.forward,
  controlMethods.readEvents,
]);
/** Methods whose call rate is controlled by clients. */
const clientMethods: ReadonlySet<unknown> = new Set([...bulkMethods, controlMethods.readCommitted]);
/** The remaining request slots are reserved for the broker, which is fenced without heartbeats. */
const maxClientRequests = limits.maxLinkRequests * 0.75;

const transientCodes: ReadonlySet<string> = new Set([
  'NOT_CONTROLLER',
  'OUTCOME_UNKNOWN',
  'CONNECTION_LOST',
  'CONTROLLER_NOT_AVAILABLE',
  'DEADLINE_EXCEEDED',
  'SHUTTING_DOWN',
]);

/** True if a retry, at this controller or another, may succeed. Other errors are final. */
export function isTransient({ code }: HighwaterError): boolean {
  return transientCodes.has(code);
}

export class ControllerLinks {
  readonly #control: ControllerStreams;
  readonly #bulk: ControllerStreams;

  constructor(options: ControllerLinksOptions) {
    this.#control = new ControllerStreams(options);
    const { endpoint, controllers, clock, logger } = options;
    this.#bulk = new ControllerStreams({ endpoint, controllers, clock, logger });
  }

  get nodeIds(): readonly NodeId[] {
    return this.#control.nodeIds;
  }

  /** Opens a stream to every controller, so that whichever becomes active can announce it. */
  connectAll(): void {
    for (const nodeId of this.nodeIds) this.#control.requestsTo(nodeId);
  }

  /** Replaces the controller list, closing streams to those that moved or were removed. */
  setControllers(controllers: readonly PeerAddress[]): void {
    this.#control.setControllers(controllers);
    this.#bulk.setControllers(controllers);
  }

  call<Request, Response>(
    controller: NodeId,
    method: PeerMethod<Request, Response>,
    message: Request,
    timeoutMs: number,
  ): Promise<Response> {
    const requests = (bulkMethods.has(method) ? this.#bulk : this.#control).requestsTo(controller);
    if (requests === undefined) {
      return Promise.reject(
        new HighwaterError('CONTROLLER_NOT_AVAILABLE', `controller ${controller} is not reachable`),
      );
    }
    if (clientMethods.has(method) && requests.inFlightCount >= maxClientRequests) {
      const text = `too many requests in flight to controller ${controller} (limit ${maxClientRequests}); retry later`;
      return Promise.reject(new HighwaterError('OVERLOADED', text));
    }
    return callOnStream(requests, method, message, timeoutMs);
  }

  close(): void {
    this.#control.close();
    this.#bulk.close();
  }
}

/** One lazily opened control stream per controller. */
class ControllerStreams {
  readonly #options: ControllerLinksOptions;
  readonly #open = new Map<NodeId, LinkRequests>();
  readonly #backingOff = new Set<NodeId>();
  #controllers: readonly PeerAddress[];
  #isClosed = false;

  constructor(options: ControllerLinksOptions) {
    this.#options = options;
    this.#controllers = options.controllers;
  }

  get nodeIds(): readonly NodeId[] {
    return this.#controllers.map((controller) => controller.nodeId);
  }

  setControllers(controllers: readonly PeerAddress[]): void {
    const before = this.#controllers;
    this.#controllers = controllers;
    for (const [nodeId, requests] of this.#open) {
      const previous = addressOf(before, nodeId);
      const current = addressOf(controllers, nodeId);
      if (current?.host !== previous?.host || current?.port !== previous?.port) requests.close();
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const requests of this.#open.values()) requests.close();
  }

  requestsTo(nodeId: NodeId): LinkRequests | undefined {
    const open = this.#open.get(nodeId);
    if (open !== undefined || this.#isClosed || this.#backingOff.has(nodeId)) return open;
    const to = addressOf(this.#controllers, nodeId);
    if (to === undefined) return undefined;
    const { endpoint, clock, logger } = this.#options;
    let openedMs: number | undefined;
    const requests = openRequests(
      endpoint,
      { to, kind: 'control' },
      {
        notices: new Map([
          [controlNotices.active, ({ header }) => this.#onActiveNotice(nodeId, header)],
        ]),
        onOpen: () => {
          openedMs = clock.now();
        },
        onClose: () => {
          const wasStable = openedMs !== undefined && clock.now() - openedMs >= retryMs;
          this.#onClose(nodeId, wasStable);
        },
      },
      { clock, logger },
    );
    this.#open.set(nodeId, requests);
    return requests;
  }

  #onActiveNotice(nodeId: NodeId, header: Buffer): void {
    try {
      this.#options.onActive?.(nodeId, ActiveNotice.decode(header).term);
    } catch (caught) {
      const { message } = HighwaterError.from(caught);
      const text = 'Ignoring a malformed notice from a controller.';
      this.#options.logger.warn('notice-rejected', text, { controller: nodeId, message });
    }
  }

  #onClose(nodeId: NodeId, wasStable: boolean): void {
    this.#open.delete(nodeId);
    if (!wasStable) {
      this.#backingOff.add(nodeId);
      this.#options.clock.after(retryMs, () => this.#backingOff.delete(nodeId));
    }
    this.#options.onDown?.(nodeId);
  }
}

function addressOf(controllers: readonly PeerAddress[], nodeId: NodeId): PeerAddress | undefined {
  return controllers.find((controller) => controller.nodeId === nodeId);
}
