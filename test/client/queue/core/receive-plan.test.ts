import { describe, expect, it } from 'vitest';
import { planReceives } from '../../../../client/queue/core/receive-plan.ts';

const idle = (requested = 0) => ({ hasBacklog: false, requested });
const busy = (requested = 0) => ({ hasBacklog: true, requested });

describe('planReceives', () => {
  it.each([
    ['waits at every idle leader', [idle(), idle(1), idle()], 4, [4, 0, 4]],
    ['shares the demand between leaders with a backlog', [busy(), busy()], 5, [3, 2]],
    ['gives a single slot to the leader that has waited longest', [busy(), busy()], 1, [1, 0]],
    ['counts on requests to leaders with a backlog', [busy(), busy(3)], 4, [1, 0]],
    ['requests nothing without demand', [idle(), busy()], -1, [0, 0]],
  ])('%s', (_title, leaders, demand, expected) => {
    const plan = planReceives(leaders, demand);
    expect(leaders.map((leader) => plan.get(leader) ?? 0)).toEqual(expected);
  });
});
