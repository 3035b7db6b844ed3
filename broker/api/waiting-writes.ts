/**
 * Batches that wait for their acknowledgement, all producers of a node together (row F34). Their bytes are the
 * log's; each keeps up to some 2 KB more until it is decided, also where its caller has gone.
 *
 * Only a connection with more than an equal share is held back or refused, so one that fills the bound shuts out
 * nobody. Refused is what a pause cannot stop: unary calls, and the next message of each further stream.
 */
import { limits } from '../../proto/model/limits.ts';
import { ConnectionLoad } from '../../proto/rpc/connection-load.ts';

export type WaitingBounds = Readonly<
  Record<'pendingWritesPauseThreshold' | 'maxPendingWrites', number>
>;

/** What one call has of them. */
export interface CallWrites {
  begun(count: number): void;
  decided(count: number): void;
  /** Of those that have just begun. */
  mustRefuse(): boolean;
  /** Never where nothing of this call waits: so an answer always comes that asks again. */
  mustPause(): boolean;
}

export class WaitingWrites {
  readonly #load = new ConnectionLoad();
  readonly #bounds: WaitingBounds;

  constructor(bounds: WaitingBounds = limits) {
    this.#bounds = bounds;
  }

  ofCall(remote: string): CallWrites {
    const load = this.#load;
    const { pendingWritesPauseThreshold, maxPendingWrites } = this.#bounds;
    const share = load.shareOf(remote);
    let own = 0;
    const add = (count: number): void => {
      own += count;
      share.set(own);
    };
    const isGreedyAbove = (bound: number): boolean =>
      load.all > bound && share.total() > pendingWritesPauseThreshold / load.connectionCount;
    return {
      begun: add,
      decided: (count) => add(-count),
      mustRefuse: () => isGreedyAbove(maxPendingWrites),
      mustPause: () => own > 0 && isGreedyAbove(pendingWritesPauseThreshold),
    };
  }
}
