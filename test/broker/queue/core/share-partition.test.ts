import { describe, expect, it } from 'vitest';
import {
  type DeliveryPolicy,
  type ScannedRecord,
  SharePartition,
} from '../../../../broker/queue/core/share-partition.ts';
import { halfOf, SuspectGroup } from '../../../../broker/queue/core/suspect-group.ts';
import {
  type Acknowledgement,
  type AcknowledgeType,
  reclaimGraceMs,
} from '../../../../proto/model/coordination/delivery.ts';
import { producerId } from '../../../../proto/model/ids.ts';
import { offset, producerEpoch } from '../../../../proto/model/offset.ts';
import { defaultQueueSettings } from '../../../../proto/model/settings/queue-settings.ts';

const lockMs = 1_000;
const transaction = { producerId: producerId(7), producerEpoch: producerEpoch(1) };

class Fixture {
  share: SharePartition;
  readonly #policy: DeliveryPolicy;
  #nowMs = 0;
  wallSkewMs = 0;

  constructor(records: readonly Partial<ScannedRecord>[], policy: Partial<DeliveryPolicy> = {}) {
    this.#policy = { ...defaultQueueSettings, lockMs, deadLetter: 'dead', ...policy };
    this.share = new SharePartition(offset(0), this.#policy, { nowMs: 0, wallMs: 0 });
    this.append(records);
  }

  append(records: readonly Partial<ScannedRecord>[]): void {
    const base = this.share.scanOffset;
    this.share.scan(
      records.map(({ dueMs = 0, keyHash = 0 }, index) => ({
        offset: offset(base + index),
        dueMs,
        keyHash,
        continuesBatch: index > 0,
      })),
      offset(base + records.length),
    );
  }

  wait(ms: number): void {
    this.#nowMs += ms;
    this.share.advance({ nowMs: this.#nowMs, wallMs: this.#nowMs + this.wallSkewMs });
  }

  take(memberId = 'a', maxRecords = 1_000, delivery = 0): number[] {
    const { count, group = new SuspectGroup() } = this.share.holdingsOf(memberId);
    const suspects = this.share.reserveSuspects(
      { memberId, maxRecords, delivery },
      group,
      halfOf(count + maxRecords),
    );
    const offsets =
      suspects.length > 0 ? suspects : this.share.reserve({ memberId, maxRecords, delivery });
    this.share.acquire(offsets);
    return offsets;
  }

  ack(at: number, type: AcknowledgeType, extra: Partial<Acknowledgement> = {}): string | undefined {
    return this.share.acknowledge({ memberId: 'a' }, [{ ...range(at, at), type, ...extra }])[0]
      ?.code;
  }

  failOver({
    scanOffset = this.share.scanOffset,
    startOffset = this.share.startOffset,
  } = {}): void {
    const blocks = this.share.takeChanges();
    this.share = new SharePartition(scanOffset, this.#policy, {
      nowMs: this.#nowMs,
      wallMs: this.#nowMs,
    });
    for (const block of blocks) this.share.restore(block, startOffset);
  }
}

const plain = (length: number) => Array.from({ length }, () => ({}));
const range = (first: number, last: number) =>
  ({ firstOffset: offset(first), lastOffset: offset(last), type: 'accept' }) as const;

describe('acquisition', () => {
  it('shares records among workers, up to the in-flight limit', () => {
    const queue = new Fixture(plain(5), { maxInFlight: 3 });
    expect([queue.take('a', 2), queue.take('b'), queue.take('c')]).toEqual([[0, 1], [2], []]);
    queue.ack(1, 'accept');
    expect([queue.take('c'), queue.share.startOffset]).toEqual([[3], 0]);
  });

  it('runs to the end of a batch on request', () => {
    const queue = new Fixture(plain(3));
    queue.append(plain(3));
    expect(queue.share.reserve({ memberId: 'a', maxRecords: 1, wholeBatches: true })).toEqual([
      0, 1, 2,
    ]);
  });

  it('ends with the lock unless it is renewed', () => {
    const queue = new Fixture(plain(2));
    queue.take();
    queue.wait(lockMs - 1);
    queue.ack(0, 'renew');
    expect(queue.take('b')).toEqual([]);
    queue.wait(1);
    expect(queue.take('b')).toEqual([1]);
  });

  it('counts no attempt for a returned record or a long reservation', () => {
    const queue = new Fixture(plain(1), { attempts: 1 });
    queue.take();
    queue.ack(0, 'return');
    const reserved = queue.share.reserve({ memberId: 'a', maxRecords: 1 });
    queue.wait(10 * lockMs);
    expect(queue.share.acquire(reserved)).toMatchObject([{ attempt: 1 }]);
  });
});

describe('acknowledgement', () => {
  it('is refused when it is repeated, foreign, premature, late or for an earlier attempt', () => {
    const queue = new Fixture(plain(3));
    queue.take('a', 2);
    queue.take('b');
    expect([0, 0, 2, 3].map((at) => queue.ack(at, 'accept'))).toEqual([
      undefined,
      'RECORD_FINISHED',
      'RECORD_NOT_ACQUIRED',
      'RECORD_NOT_ACQUIRED',
    ]);
    queue.wait(lockMs);
    expect(queue.ack(1, 'accept')).toBe('RECORD_NOT_ACQUIRED');
    queue.take();
    expect([1, 2].map((attempt) => queue.ack(1, 'accept', { attempt }))).toEqual([
      'RECORD_NOT_ACQUIRED',
      undefined,
    ]);
  });

  it.each([
    [true, 0],
    [false, 2],
  ])('of a partly held range, with atomic=%s, finishes %i records', (atomic, finished) => {
    const queue = new Fixture(plain(4));
    queue.take('a', 2);
    expect(queue.share.acknowledge({ memberId: 'a', atomic }, [range(0, 3)])).toMatchObject([
      { firstOffset: 2, lastOffset: 3 },
    ]);
    expect(queue.share.startOffset).toBe(finished);
  });

  it('is not undone by a stale block below the stored start', () => {
    const queue = new Fixture(plain(3));
    queue.failOver({ startOffset: offset(2) });
    expect(queue.take()).toEqual([2]);
  });

  it.each([
    [true, []],
    [false, [0]],
  ])('in a transaction outlasts the lock and a failover (commit=%s)', (isCommit, again) => {
    const queue = new Fixture(plain(1));
    const stage = () => queue.share.acknowledge({ memberId: 'a', transaction }, [range(0, 0)]);
    queue.take();
    stage();
    queue.wait(lockMs);
    queue.failOver();
    expect([stage(), queue.take(), queue.share.transactions()]).toEqual([[], [], [transaction]]);
    queue.share.endTransaction(transaction.producerId, isCommit);
    expect(queue.take()).toEqual(again);
  });
});

describe('retries', () => {
  it('back off exponentially, and end in a dead letter with the last reason', () => {
    const queue = new Fixture(plain(1), { retry: { initialDelayMs: 100, maxDelayMs: 300 } });
    queue.take();
    for (const [waitMs, delayMs] of [[100], [200], [300], [7, 7]] as const) {
      queue.ack(0, 'release', { delayMs });
      queue.failOver();
      queue.wait(waitMs - 1);
      expect(queue.take()).toEqual([]);
      queue.wait(1);
      expect(queue.take()).toEqual([0]);
    }
    queue.ack(0, 'release', { reason: 'no route' });
    queue.failOver();
    expect(queue.share.dying(10)).toEqual([{ offset: 0, attempts: 5, reason: 'no route' }]);
  });

  it.each([1, 2, 5])(
    'spare the neighbours of a record that kills its workers, with %i attempts',
    (attempts) => {
      const queue = new Fixture(plain(10), { attempts });
      for (let held = queue.take(); held.length > 0; held = queue.take()) {
        held.push(...queue.take());
        if (held.includes(4)) queue.wait(lockMs);
        else for (const at of held) queue.ack(at, 'accept');
      }
      expect(queue.share.dying(10)).toMatchObject([{ offset: 4, attempts }]);
      expect(queue.share.counters.accepted).toBe(9);
    },
  );
});

describe('a new leader', () => {
  /** Worker `a` holds record 0 from delivery 7. */
  function inherited(policy: Partial<DeliveryPolicy> = {}): Fixture {
    const queue = new Fixture(plain(1), { attempts: 1, ...policy });
    queue.take('a', 1, 7);
    queue.failOver();
    return queue;
  }

  it('holds back only the records of numbered deliveries, each for its own worker', () => {
    const queue = new Fixture(plain(6));
    for (const [worker, delivery] of [
      ['a', 1],
      ['kafka', 0],
      ['a', 2],
      ['b', 2],
      ['a', 3],
    ] as const)
      queue.take(worker, 1, delivery);
    queue.failOver();
    expect(queue.take('c')).toEqual([1, 5]);
    const acks = [
      [0, 1],
      [2, 2],
      [3, 2],
      [4, 3],
    ] as const;
    expect(acks.map(([at, delivery]) => queue.ack(at, 'accept', { delivery }))).toEqual([
      undefined,
      undefined,
      'RECORD_NOT_ACQUIRED',
      undefined,
    ]);
  });

  it.each([undefined, 6, 8])(
    'refuses the holder of delivery 7 if it gives the number %s',
    (delivery) => {
      expect(inherited().ack(0, 'accept', { delivery, attempt: 1 })).toBe('RECORD_NOT_ACQUIRED');
    },
  );

  it('frees an unclaimed record after the grace period, without counting the attempt', () => {
    const queue = inherited({ lockMs: 3_600_000 });
    queue.wait(reclaimGraceMs - 1);
    expect(queue.take('b')).toEqual([]);
    queue.wait(1);
    expect(queue.take('b')).toEqual([0]);
  });

  it('gives a reclaimed record a whole lock, and counts its attempt', () => {
    const queue = inherited({ lockMs: 60_000 });
    queue.ack(0, 'renew', { delivery: 7 });
    queue.wait(59_000);
    expect(queue.share.counts).toMatchObject({ held: 1 });
    queue.wait(1_000);
    expect(queue.share.dying(1)).toMatchObject([{ attempts: 1 }]);
  });

  it('frees a record at once if its worker reports that very delivery as lost', () => {
    const queue = inherited();
    queue.share.undoDeliveries('a', [6, 8]);
    queue.share.undoDeliveries('b', [7]);
    expect(queue.take('b')).toEqual([]);
    queue.share.undoDeliveries('a', [7]);
    expect(queue.take('b')).toEqual([0]);
  });

  it('does not wait for a reservation that was cancelled', () => {
    const { share } = new Fixture(plain(1));
    const reserved = share.reserve({ memberId: 'a', maxRecords: 1, delivery: 7 });
    share.takeChanges();
    share.cancel(reserved);
    expect(share.takeChanges()).toMatchObject([{ runs: [{ delivery: 0 }] }]);
  });

  it('has the stacks of unwritten dead letters, up to a limit for each block', () => {
    const queue = new Fixture(plain(256));
    for (const at of queue.take()) queue.ack(at, 'reject', { stack: String(at).padEnd(4_096) });
    queue.failOver();
    const stacks = queue.share.dying(256).flatMap(({ stack }) => stack?.trim() ?? []);
    expect([stacks, queue.share.counts.dying]).toEqual([['0', '1', '2', '3'], 256]);
  });
});

describe('suspects', () => {
  it.each([0, 24, 49])('are halved until record %i of 50 crashes a worker alone', (poison) => {
    const queue = new Fixture(plain(50));
    const crashedWith: number[] = [];
    let rounds = 0;
    for (let held = queue.take('a', 50); held.length > 0; held = queue.take('a', 50), rounds++) {
      if (held.includes(poison)) crashedWith.push(held.length);
      else for (const at of held) queue.ack(at, 'accept');
      queue.wait(lockMs);
      queue.failOver();
    }
    expect(crashedWith.slice(0, 3)).toEqual([50, 50, 25]);
    expect([crashedWith.length <= 7, crashedWith.at(-1), rounds <= 16]).toEqual([true, 1, true]);
    expect(queue.share.dying(50)).toMatchObject([{ offset: poison, attempts: 5 }]);
  });

  it('fill up to half of a busy worker that asks for one record at a time', () => {
    const queue = new Fixture(plain(20), { attempts: 1 });
    queue.take('b');
    queue.append(plain(9));
    const running = queue.take();
    queue.share.releaseWorker('b');
    const suspects = running.flatMap((at) => {
      const taken = queue.take('a', 1);
      queue.ack(at, 'accept');
      return taken;
    });
    expect(suspects).toEqual([0, 1, 2, 3, 4]);
  });
});

describe('key order', () => {
  it('holds back only the key of a retried or dying record, also after a failover', () => {
    const queue = new Fixture([1, 1, 2, 2, 0, 0].map((keyHash) => ({ keyHash })));
    expect(queue.take()).toEqual([0, 2, 4, 5]);
    queue.ack(0, 'release', { delayMs: 10 });
    for (const at of [2, 4, 5]) queue.ack(at, 'accept');
    queue.failOver();
    expect(queue.take()).toEqual([3]);
    queue.wait(10);
    expect(queue.take()).toEqual([0]);
    queue.ack(0, 'reject');
    expect(queue.take()).toEqual([]);
    queue.share.onDeadLettersWritten([offset(0)]);
    expect(queue.take()).toEqual([1]);
  });
});

describe('memory', () => {
  it('stays under 40 MB for a million delayed records, which do not hold up a ready one', {
    tags: 'slow',
  }, () => {
    const queue = new Fixture([]);
    const delayed = plain(1_000).map((_, index) => ({ dueMs: 1 + index }));
    for (let round = 0; round < 1_000; round++) queue.append(delayed);
    queue.append(plain(1));
    expect(queue.take()).toEqual([1_000_000]);
    expect(queue.share.memoryBytes).toBeLessThan(40e6);
    queue.wait(1);
    expect(queue.share.counts).toMatchObject({ ready: 1_000, delayed: 999_000 });
  });

  it('is freed behind a record that still waits', () => {
    const queue = new Fixture([{ dueMs: 1 }, ...plain(1_000)]);
    queue.take();
    queue.share.acknowledge({ memberId: 'a' }, [range(1, 1_000)]);
    queue.share.takeChanges();
    expect(queue.share.memoryBytes).toBeLessThan(1_000);
  });
});

describe('a shortened log', () => {
  it('drops and reports the deleted records that no worker holds', () => {
    const queue = new Fixture([{}, { keyHash: 1, dueMs: 5 }, { keyHash: 1 }]);
    queue.take();
    expect(queue.share.dropBelow(offset(5))).toEqual({ firstOffset: 1, lastOffset: 4, count: 4 });
    expect([queue.ack(0, 'accept'), queue.share.startOffset]).toEqual([undefined, 5]);
  });

  it('gives no old state to the records that reuse its offsets', () => {
    const queue = new Fixture([{}, { dueMs: 5 }]);
    queue.failOver({ scanOffset: offset(1) });
    queue.append(plain(1));
    expect(queue.take()).toEqual([0, 1]);
  });
});

describe("an operator's controls", () => {
  const sameKey = (length: number) => Array.from({ length }, () => ({ keyHash: 1 }));

  it('does not deliver records that were reserved before a pause', () => {
    const { share } = new Fixture(plain(1));
    const reserved = share.reserve({ memberId: 'a', maxRecords: 1 });
    share.advance({ nowMs: 0, wallMs: 0 }, { ...defaultQueueSettings, paused: true });
    expect(share.acquire(reserved)).toEqual([]);
  });

  it('holds concurrent requests for whole batches to the rate', () => {
    const queue = new Fixture(plain(50), {
      rateShare: { limit: 20, intervalMs: 1_000, partitions: 1, place: 0 },
    });
    queue.wait(60_000);
    const reserve = (memberId: string) =>
      queue.share.reserve({ memberId, maxRecords: 1, wholeBatches: true });
    expect([reserve('a'), reserve('b')]).toEqual([[0, 1], []]);
    expect(queue.share.wakeAtMs).toBe(60_050);
  });

  it.each([0, 1, 2])('keeps the order of a key whose record %i of 3 is removed', (at) => {
    const queue = new Fixture(sameKey(3));
    expect(queue.share.remove(offset(at))).toBe('done');
    queue.append(sameKey(1));
    for (const next of [0, 1, 2, 3].filter((each) => each !== at)) {
      expect(queue.take()).toEqual([next]);
      queue.ack(next, 'accept');
    }
  });

  it("accepts the rest of a Kafka consumer's batch after one record was removed", () => {
    const queue = new Fixture(plain(3));
    queue.take();
    queue.share.remove(offset(1));
    expect(queue.ack(1, 'renew')).toBe('RECORD_FINISHED');
    expect(queue.share.acknowledge({ memberId: 'a', atomic: true }, [range(0, 2)])).toEqual([]);
    expect(queue.share.startOffset).toBe(3);
  });

  it('leaves records to their transaction or dead letter', () => {
    const queue = new Fixture(plain(2));
    queue.take();
    queue.share.acknowledge({ memberId: 'a', transaction }, [range(0, 0)]);
    queue.ack(1, 'reject');
    expect([0, 1].map((at) => queue.share.remove(offset(at)))).toEqual(['staged', 'finished']);
    expect(queue.share.counts).toMatchObject({ held: 1, dying: 1 });
  });

  it('stores the end of a delay, and still lets the record wait for its key', () => {
    const queue = new Fixture([{ keyHash: 1 }, { keyHash: 1, dueMs: 5_000 }]);
    queue.share.takeChanges();
    queue.share.promote(offset(1));
    queue.failOver();
    expect(queue.take()).toEqual([0]);
    queue.ack(0, 'accept');
    expect(queue.take()).toEqual([1]);
  });
});

describe('a wall clock that is set back', () => {
  it('does not lengthen a backoff, and does not make a delayed record early', () => {
    const queue = new Fixture([{}, { dueMs: 4_000_000 }]);
    queue.wallSkewMs = 3_600_000;
    queue.wait(0);
    queue.take();
    queue.ack(0, 'release', { delayMs: 500 });
    queue.wallSkewMs = 0;
    queue.wait(499);
    expect(queue.take()).toEqual([]);
    queue.wait(1);
    expect(queue.take()).toEqual([0]);
    queue.ack(0, 'accept');
    queue.wait(1_000_000);
    expect(queue.take()).toEqual([]);
  });
});
