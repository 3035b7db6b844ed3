import { describe, expect, it } from 'vitest';
import { FairQueue } from '../../../proto/runtime/fair-queue.ts';

const party = (name: string, cost = 1) => ({ name, cost, used: 0 });
type Party = ReturnType<typeof party>;

function serve(queue: FairQueue<Party>, turns: number): string {
  let order = '';
  for (let next = queue.peek(); next !== undefined && order.length < turns; next = queue.peek()) {
    queue.serve(next);
    next.used += next.cost;
    order += next.name;
  }
  return order;
}

describe('FairQueue', () => {
  it('shares usage instead of turns', () => {
    const queue = new FairQueue<Party>();
    for (const each of [party('a', 3), party('b')]) queue.add(each);
    expect(serve(queue, 8)).toBe('abbbabbb');
  });

  it('lets an idle contender save up only a limited credit', () => {
    const queue = new FairQueue<Party>({ maxCredit: 2 });
    queue.add(party('a'));
    serve(queue, 100);
    queue.add(party('b'));
    expect(serve(queue, 6)).toBe('bbbaba');
  });

  it('forgives the debt of a returning contender beyond a limit', () => {
    const queue = new FairQueue<Party>({ maxDebt: 2 });
    queue.add({ ...party('a'), used: 1_000 });
    queue.add(party('b'));
    expect(serve(queue, 4)).toBe('bbab');
  });

  it('does not let a stream of newcomers starve a contender that was served before', () => {
    const queue = new FairQueue<Party>();
    const old = party('a');
    queue.add(old);
    let order = '';
    while (order.length < 8) {
      if (queue.waiting.size < 2) queue.add(party('n'));
      const next = queue.peek() ?? old;
      queue.serve(next);
      queue.charge(next, 1);
      if (next !== old) queue.delete(next);
      order += next.name;
    }
    expect(order).toBe('anananan');
  });

  it('passes over contenders that are not eligible', () => {
    const queue = new FairQueue<Party>();
    for (const each of [party('a'), party('b')]) queue.add(each);
    expect(queue.peek(({ name }) => name !== 'a')?.name).toBe('b');
  });
});
