import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { Queue, SequenceMap } from '../../../../proto/model/primitives/queue.ts';
import { collect, collectYoung } from '../../../support/live-heap.ts';

const steps = fc.array(
  fc.oneof(
    {
      weight: 6,
      arbitrary: fc.record({ do: fc.constant('push'), count: fc.integer({ min: 1, max: 300 }) }),
    },
    {
      weight: 5,
      arbitrary: fc.record({ do: fc.constant('shift'), count: fc.integer({ min: 1, max: 300 }) }),
    },
    {
      weight: 1,
      arbitrary: fc.record({ do: fc.constant('pop'), count: fc.integer({ min: 1, max: 9 }) }),
    },
    { weight: 1, arbitrary: fc.record({ do: fc.constant('set'), count: fc.nat(400) }) },
    { weight: 1, arbitrary: fc.record({ do: fc.constant('clear'), count: fc.constant(1) }) },
  ),
  { maxLength: 60 },
);

describe('Queue', () => {
  it('behaves like an array under random operations', { tags: 'slow' }, async () => {
    await fc.assert(
      fc.property(steps, (operations) => {
        const queue = new Queue<number>();
        const model: number[] = [];
        let next = 0;
        for (const { do: operation, count } of operations) {
          if (operation === 'set') {
            queue.set(count, -count);
            if (count < model.length) model[count] = -count;
            continue;
          }
          for (let time = 0; time < count; time++) {
            if (operation === 'push') {
              queue.push(next);
              model.push(next++);
            } else if (operation === 'shift') expect(queue.shift()).toBe(model.shift());
            else if (operation === 'pop') expect(queue.pop()).toBe(model.pop());
            else {
              queue.clear();
              model.length = 0;
            }
          }
          expect([...queue]).toEqual(model);
          expect(queue.length).toBe(model.length);
          expect(queue.at(0)).toBe(model[0]);
          expect(queue.at(model.length - 1)).toBe(model.at(-1));
          expect(queue.at(model.length)).toBeUndefined();
          expect(queue.at(-1)).toBeUndefined();
        }
      }),
    );
  });

  it('lets a minor GC free removed items, even once the queue is in the old generation', () => {
    const queue = new Queue<Buffer>();
    const pass = (count: number, length: number): void => {
      for (let at = 1; at <= count; at++) {
        queue.push(Buffer.allocUnsafeSlow(bytes));
        while (queue.length > length) queue.shift();
        if (at % 50 === 0) collectYoung();
      }
    };
    const bytes = 64 * 1024;
    pass(200, 20);
    collect();
    const before = process.memoryUsage().arrayBuffers;
    // Growing abandons an old-generation backing store, which only a major GC would free.
    pass(300, 20);
    pass(300, 60);
    pass(200, 20);
    collectYoung();
    collectYoung();
    expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(200 * bytes);
  });
});

const step = fc.oneof(
  { weight: 5, arbitrary: fc.record({ do: fc.constant('add'), back: fc.constant(0) }) },
  { weight: 5, arbitrary: fc.record({ do: fc.constant('take'), back: fc.nat(12) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('clear'), back: fc.constant(0) }) },
);

describe('SequenceMap', () => {
  it('behaves like a Map under random add, take and clear operations', async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
        const map = new SequenceMap<{ readonly number: number }>();
        const model = new Map<number, { readonly number: number }>();
        let last = 0;
        for (const { do: operation, back } of steps) {
          if (operation === 'add') {
            const item = { number: ++last };
            expect(map.add(item)).toBe(last);
            model.set(last, item);
          } else if (operation === 'take') {
            const number = last - back;
            expect(map.get(number)).toBe(model.get(number));
            expect(map.take(number)).toBe(model.get(number));
            model.delete(number);
          } else {
            map.clear();
            model.clear();
          }
          expect(map.values()).toEqual([...model.values()]);
          expect(map.size).toBe(model.size);
          expect(map.oldest).toBe([...model.keys()][0] ?? last + 1);
        }
      }),
    );
  });
});
