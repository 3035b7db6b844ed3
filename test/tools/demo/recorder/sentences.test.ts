import { describe, expect, it } from 'vitest';
import { describeEvent, parseElection } from '../../../../tools/demo/recorder/sentences.ts';

function controllerEvent(name: string, reason: string, fields: Record<string, string>) {
  return { name, message: `orders/0: ${reason}`, fields: { subject: 'orders/0', ...fields } };
}

describe('narration of events', () => {
  it.each([
    [
      '1: epoch 4 end 90, 3: epoch 4 end 100',
      'Its log is the longest: it ends at offset 100, and that of node 1 at 90.',
    ],
    [
      '1: epoch 3 end 500, 3: epoch 4 end 100',
      'Its log is the most recent: it reached epoch 4, and node 1 only epoch 3.',
    ],
    [
      '3: epoch 4 end 90, 1: epoch 4 end 90',
      'Its log is as long as that of node 1, and a tie goes to the node that is earlier in the replica list.',
    ],
    [
      '2: epoch 9 end 900 suspect, 3: epoch 4 end 90',
      'Its log is the only intact one that the controller knew of when it decided.',
    ],
    [
      '2: epoch 4 end 91 start 0, 3: epoch 4 end 90',
      'Node 2 had a better report, but was not eligible.',
    ],
  ])('explains why node 3 won with the reports "%s"', (reports, explanation) => {
    const event = controllerEvent('leader-elected', 'leader-lost', {
      leader: '3',
      leaderEpoch: '5',
      reports,
    });
    expect(parseElection(event)).toMatchObject({ leader: 3, leaderEpoch: 5, explanation });
  });

  it('says that a tie in a planned election goes to the successor', () => {
    const fields = { leader: '2', leaderEpoch: '2', reports: '1: epoch 1 end 7, 2: epoch 1 end 7' };
    expect(
      parseElection(controllerEvent('leader-elected', 'planned', fields))?.explanation,
    ).toMatch('a tie goes to the node that was chosen to take over');
  });

  it('does not explain a clean shutdown by missing heartbeats', () => {
    const event = controllerEvent('broker-fenced', 'controlled shutdown', {});
    expect(describeEvent(4, event)?.[2]).toMatch(/^It has asked to be fenced/);
  });

  it('does not say that the winner of an election has caught up with a leader', () => {
    const fields = { before: '', isr: '1', elr: '' };
    const event = controllerEvent('isr-changed', 'an unclean election chose the leader', fields);
    expect(describeEvent(4, event)?.[2]).toMatch(/^The ISR starts again from the winner/);
  });

  it('says that a report which the controller did not count arrived after the decision', () => {
    const fields = { leader: '1', leaderEpoch: '2', reports: '1: epoch 1 end 741' };
    const event = controllerEvent('leader-elected', 'leader-lost', fields);
    expect(describeEvent(4, event, [1, 3])?.[1]).toMatch(
      /decided\. The report of node 3 arrived after the decision\.$/,
    );
  });

  it('puts the details of an ISR change into words', () => {
    const fields = {
      before: '1,3',
      isr: '1',
      elr: '3',
      'behindMs.3': '1005',
      'behindRecords.3': '95',
      semiSyncReplicas: '0',
    };
    expect(
      describeEvent(4, controllerEvent('isr-changed', 'node 3 has fallen behind', fields)),
    ).toEqual([
      'loss',
      'The ISR shrinks to node 1, because node 3 has fallen behind. Node 3 was 95 records and 1.0 s behind. Node 3 stays eligible to lead, because nothing new is committed while the ISR is this small.',
      'The leader had waited for node 3 for 1.0 s, which is more than the lag limit, and asked the controller to remove it. From now on, a write at acks=all and the high watermark wait for node 1.',
    ]);
  });

  it('says nothing about a summary of suppressed log lines', () => {
    expect(describeEvent(1, { name: 'became-leader', message: '', fields: {} })).toBeUndefined();
  });

  it('tells an ISR change once, although the leader logs it as well as the controller', () => {
    const fields = { topic: 'orders', partition: '0' };
    expect(describeEvent(1, { name: 'isr-changed', message: '', fields })).toBeUndefined();
  });
});
