/** Tracks which worker or transaction holds each record. A holder exists while it holds any. */

import type { ProducerId } from '../../../proto/model/ids.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import type { ProducerIdentity } from '../../coordinator/transaction/core/transaction-state.ts';
import type { Row } from './record-table.ts';

/** A worker's member ID, or the producer ID of a transaction. */
type HolderName = string | ProducerId;

export interface Holder {
  readonly id: number;
  readonly name: HolderName;
  count: number;
  /** Whether it has held several records at once, so that a crash cannot be blamed on one. */
  hasHeldSeveral: boolean;
  /** The suspect among a worker's records. */
  suspect: Offset | undefined;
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
    if (holder.suspect === row.offset) holder.suspect = undefined;
    if (--holder.count > 0) return;
    this.#byName.delete(holder.name);
    this.#byId.delete(holder.id);
  }

  #create(name: HolderName): Holder {
    do this.#lastId = (this.#lastId % maxId) + 1;
    while (this.#byId.has(this.#lastId));
    const holder = {
      id: this.#lastId,
      name,
      count: 0,
      hasHeldSeveral: false,
      suspect: undefined,
      producer: undefined,
    };
    this.#byName.set(name, holder);
    this.#byId.set(holder.id, holder);
    return holder;
  }
}
