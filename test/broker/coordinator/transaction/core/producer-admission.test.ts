import { describe, expect, it } from 'vitest';
import { ProducerAdmission } from '../../../../../broker/coordinator/transaction/core/producer-admission.ts';
import { producerId } from '../../../../../proto/model/ids.ts';
import { producerEpoch } from '../../../../../proto/model/offset.ts';

const tv1 = {
  producerId: producerId(1),
  producerEpoch: producerEpoch(4),
  number: 7,
  isCommit: true,
  bumpsEpoch: false,
};
const tv2 = { ...tv1, bumpsEpoch: true };
const writer = { transactionalId: 'checkout', producerEpoch: 4 };

describe('ProducerAdmission', () => {
  it.each([
    ['refuses a transaction whose own marker overtook its verification', 7, false],
    ['admits a transaction although the previous marker arrived meanwhile (KAFKA-18575)', 8, true],
  ])('%s', (_, number, isAdmitted) => {
    const admission = new ProducerAdmission();
    admission.beginVerification();
    admission.end(7);
    expect(admission.isIdle).toBe(false);
    admission.endVerification(writer, number);
    expect([admission.admits(writer), admission.isIdle]).toEqual([isAdmitted, !isAdmitted]);
  });

  it('acknowledges a repeated marker, but never applies it to the next transaction (KAFKA-19999)', () => {
    const admission = new ProducerAdmission();
    expect([admission.judgeMarker(tv2, undefined), admission.judgeMarker(tv2, 5)]).toEqual([
      'apply',
      'ignore',
    ]);
    admission.beginVerification();
    admission.endVerification(writer, 8);
    expect([
      admission.judgeMarker(tv1, 4),
      admission.judgeMarker({ ...tv1, number: 8 }, 4),
    ]).toEqual(['ignore', 'apply']);
  });

  it('admits a preview only until its verification ends, and does not count it as recorded', () => {
    const admission = new ProducerAdmission();
    expect(admission.admitEarly(writer, 7)).toBe(false);
    admission.beginVerification();
    admission.admitEarly(writer, 7);
    expect([admission.admits(writer), admission.recordedNumber]).toEqual([true, undefined]);
    admission.endVerification(writer, undefined);
    expect([admission.admits(writer), admission.isIdle]).toEqual([false, true]);
  });

  it('keeps the writes and the marker of the next transaction behind the previous marker', () => {
    const admission = new ProducerAdmission();
    const next = { ...writer, producerEpoch: 5 };
    admission.beginVerification();
    admission.endVerification(next, 8);
    expect([
      admission.admits(next, 4),
      admission.judgeMarker({ ...tv2, number: 8, producerEpoch: producerEpoch(5) }, 4),
      admission.judgeMarker(tv2, 4),
    ]).toEqual([false, 'too-early', 'apply']);
    admission.end(7);
    expect(admission.admits(next)).toBe(true);
  });

  it('confirms a marker for inherited writes unless their epoch identifies them', () => {
    const admission = new ProducerAdmission();
    expect([admission.judgeMarker(tv1, 4), admission.judgeMarker(tv2, 4)]).toEqual([
      'confirm',
      'apply',
    ]);
  });
});
