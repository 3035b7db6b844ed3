/** Passes administrative changes to the active controller, until their outcome is known. */
import { controlMethods } from '../../proto/link/control-methods.ts';
import type { Random } from '../../proto/runtime/random.ts';
import type { UnaryMethod } from '../../proto/runtime/rpc.ts';
import type { ActiveController } from './active-controller.ts';

export class ControllerForward {
  readonly #controller: ActiveController;
  readonly #random: Random;

  constructor(controller: ActiveController, random: Random) {
    this.#controller = controller;
    this.#random = random;
  }

  /** The caller has checked that whoever asks may do this: no controller does. */
  async change<Request extends { readonly requestId: string }, Response>(
    method: UnaryMethod<Request, Response>,
    request: Request,
    deadlineMs: number,
    signal?: AbortSignal,
  ): Promise<Response> {
    // A client that named the change itself may also retry it through another broker.
    const requestId = request.requestId === '' ? this.#random.uuid() : request.requestId;
    const message = {
      path: method.path,
      request: Buffer.concat(method.request.encode({ ...request, requestId })),
    };
    const answer = await this.#controller.call(controlMethods.forward, message, deadlineMs, signal);
    return method.response.decode(answer.response);
  }
}
