/**
 * A control stream to every controller, opened again after a pause when it breaks. Who is active is
 * not known here; callers name a controller. A controller that has become the active one says so on
 * these streams, so that nobody waits for the next heartbeat to find out.
 *
 * Calls by which clients move many bytes have a second stream. Streams of a link take turns and are blocked each
 * by itself: on the first, heartbeats would wait behind those bytes, and answers to elections be refused.
 */
import {
  type ControlMethod,
  callControl,
  controlMethods,
} from '../../proto/link/control-methods.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits.ts';
import type { PeerAddress } from '../../proto/runtime/link.ts';
import { ControllerStreams, type ControllerStreamsOptions } from './controller-streams.ts';

/** As large as clients like, or their answers are. */
const bulky: ReadonlySet<unknown> = new Set([controlMethods.forward, controlMethods.readEvents]);
/** Made as often as clients like. */
const forClients: ReadonlySet<unknown> = new Set([...bulky, controlMethods.readCommitted]);
/** The rest of what may wait on a stream is for this broker's own calls: without heartbeats it would be fenced. */
const forClientsMax = limits.maxLinkRequests * 0.75;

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
export function isTransient({ code }: HighwaterError): boolean {
  return passing.has(code);
}

export class ControllerLinks {
  readonly #own: ControllerStreams;
  readonly #bulk: ControllerStreams;

  constructor(options: ControllerStreamsOptions) {
    this.#own = new ControllerStreams(options);
    const { endpoint, controllers, clock, logger } = options;
    this.#bulk = new ControllerStreams({ endpoint, controllers, clock, logger });
  }

  get nodeIds(): readonly NodeId[] {
    return this.#own.nodeIds;
  }

  /** Opens a stream to every controller: whichever becomes the active one can say so. */
  connectAll(): void {
    for (const nodeId of this.nodeIds) this.#own.requestsTo(nodeId);
  }

  /** Keeps streams to these. One to a controller that moved or went is closed. */
  setControllers(controllers: readonly PeerAddress[]): void {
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
    if (forClients.has(method) && requests.inFlightCount >= forClientsMax) {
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
