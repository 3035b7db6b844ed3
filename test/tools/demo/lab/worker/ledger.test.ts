import { describe, expect, it } from 'vitest';
import { Journal } from '../../../../../tools/demo/lab/worker/journal.ts';
import { Ledger } from '../../../../../tools/demo/lab/worker/ledger.ts';

const about = { atMs: 0, cluster: '', partition: 'orders/0' };
const record = { atMs: 0, offset: 0, leaderEpoch: 1, value: 'A' };

/**
 * A partition with three replicas and a min ISR of 2, whose leader has the record. `lead` makes a node lead,
 * by default with an empty log.
 */
function createLedger() {
  const ledger = new Ledger(new Journal(Date.now, () => undefined), 3);
  const sets = { replicas: [1, 2, 3], isr: [1, 2, 3], elr: [], minInsyncReplicas: 2 };
  ledger.observe({
    kind: 'partition',
    ...about,
    ...sets,
    leader: 1,
    leaderEpoch: 1,
    partitionEpoch: 1,
  });
  const log = { isrSize: 3, storedEnd: 0, watermark: 0, epochs: [[1, 0]] } as const;
  const lead = (node: number, leadingEpoch: number, logEnd = 0): void =>
    ledger.observe({ kind: 'replica', ...about, ...log, node, leadingEpoch, logEnd });
  lead(1, 1, 1);
  return { ledger, lead };
}

describe("the lab's safety checks", () => {
  it('fail if two nodes lead one epoch', () => {
    const { ledger, lead } = createLedger();
    lead(2, 1);
    expect(ledger.violation).toBe('nodes 1 and 2 have both led epoch 1');
  });

  it.each([
    ['leader', [], false],
    ['semi-sync', [1], true],
    ['semi-sync', [1, 2], false],
    ['all', [1], true],
    ['all', [1, 2], false],
  ])('judge a loss at acks=%s with the disks %j gone', (acks, losers, isViolation) => {
    const { ledger, lead } = createLedger();
    ledger.onAcknowledged({ ...record, acks });
    for (const node of losers) ledger.onStorageLost(node);
    lead(3, 2);
    expect(ledger.violation !== undefined).toBe(isViolation);
  });

  it('fail if a replaced leader acknowledges at acks=all', () => {
    const { ledger, lead } = createLedger();
    lead(2, 2);
    ledger.onAcknowledged({ ...record, acks: 'all' });
    expect(ledger.violation).toMatch('record A had the guarantee of acks=all');
  });

  it('fail if the last copy of a record vanishes although no storage was lost', () => {
    const { ledger, lead } = createLedger();
    ledger.onAcknowledged({ ...record, acks: 'all' });
    expect(ledger.violation).toBeUndefined();
    lead(1, 1, 0);
    expect(ledger.violation).toMatch('but every replica lacks it');
  });

  it('fail if a record that was read is gone', () => {
    const { ledger, lead } = createLedger();
    ledger.onRead({ ...record, acks: 'all' });
    lead(2, 2);
    expect(ledger.violation).toMatch('the leader of epoch 2 lacks it');
  });
});
