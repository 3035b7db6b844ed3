import { describe, expect, it } from 'vitest';
import { OrderLedger } from '../../../../broker/testing/dev/sample-traffic.ts';

describe('OrderLedger', () => {
  it('counts an order as lost only if it was acknowledged and the reader has passed it', () => {
    const ledger = new OrderLedger();
    for (let order = 0; order < 6; order++) ledger.next(0);
    for (const order of [0, 2, 3]) ledger.onAcknowledged(order, 0);
    ledger.onFailed(1);
    ledger.onRead(3);
    ledger.onRead(4);
    ledger.onAcknowledged(4, 0);
    expect(ledger.totals).toMatchObject({ acknowledged: 4, lost: 1, failed: 1 });
  });

  it('reports an ongoing gap in one partition while the others are acknowledged', () => {
    const ledger = new OrderLedger();
    ledger.onAcknowledged(0, 100);
    ledger.onAcknowledged(1, 890);
    ledger.next(900);
    expect(ledger.totals.longestGapMs).toBe(800);
  });
});
