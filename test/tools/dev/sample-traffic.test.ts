import { describe, expect, it } from 'vitest';
import { OrderLedger } from '../../../tools/dev/sample-traffic.ts';

const done = Promise.resolve();

describe('OrderLedger', () => {
  it('counts an order as lost only if it was acknowledged and the reader has passed it', () => {
    const ledger = new OrderLedger();
    for (let order = 0; order < 6; order++) ledger.next(0);
    for (const order of [0, 2, 3]) ledger.onAcknowledged(order, 0);
    ledger.onFailed(1);
    ledger.onRead(3);
    ledger.onRead(4);
    ledger.onAcknowledged(4, 0);
    expect(ledger.totals).toEqual({ acknowledged: 4, lost: 1, failed: 1 });
  });

  it('reports an ongoing stall in one partition while the others are acknowledged', () => {
    const ledger = new OrderLedger();
    ledger.onAcknowledged(0, 90);
    const effect = ledger.onFault('all', done, 100);
    ledger.onAcknowledged(1, 890);
    ledger.next(900);
    expect(effect.stallMs).toBe(800);
  });

  it('gives each fault its own stall, and none of them one that begins after a recovery', () => {
    const ledger = new OrderLedger();
    ledger.onAcknowledged(0, 0);
    const first = ledger.onFault('all', done, 0);
    ledger.onRecovery(1_000);
    ledger.onAcknowledged(3, 2_000);
    ledger.onAcknowledged(6, 9_000);
    const second = ledger.onFault('all', done, 9_010);
    ledger.onAcknowledged(9, 9_160);
    expect([first.stallMs, second.stallMs]).toEqual([2_000, 150]);
  });

  it("knows a fault's loss once every partition has been read to beyond it", async () => {
    const ledger = new OrderLedger();
    for (let order = 0; order < 3; order++) ledger.onAcknowledged(ledger.next(0) ?? 0, 0);
    const effect = ledger.onFault('leader', done, 0);
    await done;
    for (let order = 3; order < 6; order++) ledger.next(0);
    for (const order of [1, 2, 4, 5]) ledger.onRead(order);
    expect(effect).toMatchObject({ lost: 0, isReadBack: false });
    ledger.onRead(3);
    expect(effect).toMatchObject({ lost: 1, isReadBack: true });
  });
});
