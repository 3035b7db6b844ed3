import { describe, expect, it } from 'vitest';
import { BoundsChecker, type WaitingNode } from './bounds.ts';

type Mutable<Value> = { -readonly [Name in keyof Value]: Value[Name] };

function nodeAt(now: number, deadlineMs: number): Mutable<WaitingNode> {
  const role = { kind: 'leader' as const, waiting: { all: [{ deadlineMs }], leader: [] } };
  return { id: 1, state: 'up', now, replicas: [{ topicId: 't', partition: 0, state: { role } }] };
}

describe('simulation check for overdue or unbounded work', () => {
  it('fails when an acknowledgement is pending long after its deadline', () => {
    const node = nodeAt(0, 500);
    const bounds = new BoundsChecker({ pendingCount: 10 }, [node]);
    bounds.checkNow();
    node.now = 1_400;
    bounds.checkNow();
    node.now = 1_600;
    expect(() => bounds.checkNow()).toThrow(
      'acks=all write is still pending after its deadline 500',
    );
  });

  it('fails when a pending acknowledgement has no deadline', () => {
    const bounds = new BoundsChecker({ pendingCount: 10 }, [nodeAt(0, Number.POSITIVE_INFINITY)]);
    expect(() => bounds.checkNow()).toThrow('after its deadline Infinity');
  });

  it('gives a resumed node a grace period, even if no periodic check fell in the pause', () => {
    const node = nodeAt(0, 500);
    const bounds = new BoundsChecker({ pendingCount: 10 }, [node]);
    bounds.checkNow();
    node.state = 'paused';
    bounds.check();
    Object.assign(node, { state: 'up', now: 9_000 });
    bounds.checkNow();
    node.now = 10_500;
    expect(() => bounds.checkNow()).toThrow('after its deadline 500');
  });

  it('fails when too many simulation events are scheduled', () => {
    const bounds = new BoundsChecker({ pendingCount: 60_000 }, []);
    expect(() => {
      for (let event = 0; event < 1_024; event++) bounds.check();
    }).toThrow('60000 events are scheduled');
  });
});
