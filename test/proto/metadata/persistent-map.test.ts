import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { PersistentMap } from '../../../proto/metadata/persistent-map.ts';

/** A random operation. `hand-out` keeps the current version and switches to a new owner. */
type Step =
  | { kind: 'set'; key: number; value: number }
  | { kind: 'delete'; key: number }
  | { kind: 'hand-out' };

const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({ kind: fc.constant('set' as const), key: key(), value: fc.nat(9) }),
  },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('delete' as const), key: key() }) },
  { weight: 1, arbitrary: fc.constant({ kind: 'hand-out' as const }) },
);

function key(): fc.Arbitrary<number> {
  return fc.oneof(fc.nat(60), fc.nat(100_000), fc.constantFrom(0xffff_fffe, 0xffff_ffff, 2 ** 40));
}

function build(steps: readonly Step[], name: (key: number) => string | number) {
  let owner = { purpose: 'test' };
  let map = PersistentMap.empty<string | number, number>();
  const model = new Map<string | number, number>();
  const handedOut: [PersistentMap<string | number, number>, Map<string | number, number>][] = [];
  for (const item of steps) {
    if (item.kind === 'set') {
      map = map.set(name(item.key), item.value, owner);
      model.set(name(item.key), item.value);
    } else if (item.kind === 'delete') {
      map = map.delete(name(item.key), owner);
      model.delete(name(item.key));
    } else {
      handedOut.push([map, new Map(model)]);
      owner = { purpose: 'the next one' };
    }
  }
  handedOut.push([map, model]);
  return handedOut;
}

const names = [(n: number) => n, (n: number) => `topic-${n}`, (n: number) => `${n % 7}`];

describe('PersistentMap', () => {
  it('behaves like a Map without modifying earlier snapshots', async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 400 }), fc.constantFrom(...names), (steps, name) => {
        for (const [map, model] of build(steps, name)) {
          expect(map.size).toBe(model.size);
          expect(new Map(map.entries())).toEqual(model);
          for (const [item, value] of model) expect(map.get(item)).toBe(value);
          expect(map.get('absent')).toBeUndefined();
        }
      }),
      { numRuns: 150 },
    );
  });

  it('iterates independently of insertion order, with numeric keys ascending', async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 300 }), (steps) => {
        const [map, model] = build(steps, (n) => n).at(-1) ?? [];
        let rebuilt = PersistentMap.empty<string | number, number>();
        for (const [item, value] of [...(model ?? [])].toReversed())
          rebuilt = rebuilt.set(item, value);
        expect([...(map?.entries() ?? [])]).toEqual([...rebuilt.entries()]);
        const small = [...(map?.keys() ?? [])].map(Number).filter((n) => n < 2 ** 32);
        expect(small).toEqual(small.toSorted((a, b) => a - b));
      }),
      { numRuns: 100 },
    );
  });

  it('changesSince lists exactly the differences between any two versions', async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 300 }), fc.constantFrom(...names), (steps, name) => {
        const versions = build(steps, name);
        for (const [older, before] of versions) {
          for (const [newer, after] of versions) {
            const patched = new Map(before);
            let count = 0;
            for (const change of newer.changesSince(older)) {
              expect(change.before).toBe(before.get(change.key));
              if (change.after === undefined) patched.delete(change.key);
              else patched.set(change.key, change.after);
              count++;
            }
            expect(patched).toEqual(after);
            const keys = new Set([...before.keys(), ...after.keys()]);
            expect(count).toBe([...keys].filter((k) => before.get(k) !== after.get(k)).length);
          }
        }
      }),
      { numRuns: 60 },
    );
  });

  it('changesSince finds a single update among 100,000 entries', () => {
    let map = PersistentMap.empty<number, object>();
    const owner = { purpose: 'fill' };
    for (let n = 0; n < 100_000; n++) map = map.set(n, { n }, owner);
    const next = map.set(50_000, {});
    let changes = 0;
    for (const change of next.changesSince(map)) {
      changes++;
      expect(change.key).toBe(50_000);
    }
    expect(changes).toBe(1);
  });
});
