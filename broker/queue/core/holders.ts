/** Tracks which worker or transaction holds each record. A holder exists while it holds any. */

import type { ProducerId } from '../../../proto/model/ids.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import type { ProducerIdentity } from '../../coordinator/transaction/core/transaction-state.ts';
import type { Row } from './record-table.ts';
import type { Seat } from './suspect-group.ts';

/** A worker's member ID, or the producer ID of a transaction. */
type HolderName = string | ProducerId;

/** A delivery that is stored, so that its worker can reclaim the records from a new leader. */
interface Delivery {
  /** Chosen by the worker, which never repeats one. */
  readonly number: number;
  /** An earlier leader began it, and the worker has not shown yet that it arrived. */
  readonly isUnclaimed: boolean;
  /** The worker fetched the delivery before it had a free handler, and has not yet reported it as running. */
  readonly isPrefetched?: boolean | undefined;
  /** The worker has renewed the delivery at least once, and so has reported whether it is running. */
  readonly isRenewed?: boolean;
}

export interface Holder {
  readonly id: number;
  readonly name: HolderName;
  count: number;
  /** Whether it has held several records at once, so that a crash cannot be blamed on one. */
  hasHeldSeveral: boolean;
  /** The suspects among a worker's records. */
  readonly suspects: Map<Offset, Seat>;
  /** Empty for a worker that cannot reclaim, such as a Kafka client. */
  readonly deliveries: Map<Offset, Delivery>;
  /** Set for a transaction. */
  producer: ProducerIdentity | undefined;
}

const maxId = 2 ** 32 - 1;

export class Holders {
  readonly #byName = new Map<HolderName, Holder>();
  readonly #byId = new Map<number, Holder>();
  #lastId = 0;

  named(name: HolderName): Holder | undefined {
    return this.#byName.get(name);
  }

  of(row: Row): Holder | undefined {
    return row.holder === 0 ? undefined : this.#byId.get(row.holder);
  }

  deliveryOf(row: Row): Delivery | undefined {
    return this.of(row)?.deliveries.get(row.offset);
  }

  all(): Iterable<Holder> {
    return this.#byId.values();
  }

  hold(row: Row, name: HolderName): Holder {
    this.release(row);
    const holder = this.#byName.get(name) ?? this.#create(name);
    row.holder = holder.id;
    if (++holder.count > 1) holder.hasHeldSeveral = true;
    return holder;
  }

  release(row: Row): void {
    const holder = this.of(row);
    if (holder === undefined) return;
    row.holder = 0;
    const seat = holder.suspects.get(row.offset);
    seat?.group.leave(seat);
    holder.suspects.delete(row.offset);
    holder.deliveries.delete(row.offset);
    if (--holder.count > 0) return;
    this.#byName.delete(holder.name);
    this.#byId.delete(holder.id);
  }

  #create(name: HolderName): Holder {
    do this.#lastId = (this.#lastId % maxId) + 1;
    while (this.#byId.has(this.#lastId));
    const holder: Holder = {
      id: this.#lastId,
      name,
      count: 0,
      hasHeldSeveral: false,
      suspects: new Map(),
      deliveries: new Map(),
      producer: undefined,
    };
    this.#byName.set(name, holder);
    this.#byId.set(holder.id, holder);
    return holder;
  }
}
