/**
 * What one stream has asked the disk for, and has put into no message yet. It waits for as long as the reader gives
 * no credit, so it counts towards the bound of all readers as well as towards the stream's own.
 */
import { bookedFor, diskBytesMax } from './disk-reads.ts';
import type { UnsentShare } from './unsent-reads.ts';

interface WaitingRead {
  /** Towards the stream's bound, which is one of number too. */
  readonly booked: number;
  /** Towards that of all. */
  held: number;
}

/** At most one read for each of its readers. */
export class WaitingReads<Reader> {
  readonly #share: UnsentShare;
  readonly #reads = new Map<Reader, WaitingRead>();
  #booked = 0;

  constructor(share: UnsentShare) {
    this.#share = share;
  }

  /** Always for a first one: no stream waits for another. */
  get hasRoom(): boolean {
    return this.#booked < diskBytesMax && this.#share.mayRead();
  }

  has(reader: Reader): boolean {
    return this.#reads.has(reader);
  }

  book(reader: Reader, bytesWanted: number): void {
    const booked = bookedFor(bytesWanted);
    this.#reads.set(reader, { booked, held: booked });
    this.#booked += booked;
    this.#share.hold(booked);
  }

  /** Only now is it known how much memory it takes. */
  arrived(reader: Reader, bytes: number): void {
    const read = this.#reads.get(reader);
    if (read === undefined) return;
    this.#share.letGo(read.held);
    this.#share.hold(bytes);
    read.held = bytes;
  }

  letGo(reader: Reader): void {
    const read = this.#reads.get(reader);
    if (read === undefined) return;
    this.#reads.delete(reader);
    this.#booked -= read.booked;
    this.#share.letGo(read.held);
  }
}
