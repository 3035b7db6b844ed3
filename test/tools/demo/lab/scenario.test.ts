import { describe, expect, it } from 'vitest';
import { defaultScenario, parseScenario } from '../../../../tools/demo/lab/scenario.ts';

const scenario = defaultScenario('0.2.0');
const changed = (changes: object): string => JSON.stringify({ ...scenario, ...changes });
const withAction = (action: object): string => changed({ actions: [{ atMs: 5, ...action }] });

describe("the lab's scenarios", () => {
  it('keep only what was checked', () => {
    const text = withAction({ kind: 'crash', node: 6, html: '<script>' });
    expect(parseScenario(text.replace('{', '{"__proto__":{"x":1},'))).toStrictEqual({
      ...scenario,
      actions: [{ kind: 'crash', node: 6, atMs: 5 }],
    });
  });

  it.each([
    [changed({}).slice(0, -5), 'it is not valid JSON'],
    [' '.repeat(200_001), 'it has 200001 characters, and the limit is 200000'],
    [`${'['.repeat(50_000)}${']'.repeat(50_000)}`, 'the scenario is a list of 1 items'],
    ['null', 'the scenario is null; expected an object'],
    [changed({ version: '<b>' }), 'version is "<b>"; expected a version such as 0.2.0'],
    [changed({ brokers: 500 }), 'brokers is 500; expected a number from 3 to 5'],
    [changed({ replicas: 1 }), 'settings.minIsr is 2; expected a number from 1 to 1'],
    [changed({ settings: {} }), 'settings.acks is missing'],
    [changed({ actions: Array(1_001).fill(0) }), 'expected a list of 0 to 1000 items'],
    [withAction({ kind: 'eval' }), 'actions[0].kind is "eval"'],
    [withAction({ kind: 'send', atMs: 1e15 }), 'actions[0].atMs is 1000000000000000'],
    [withAction({ kind: 'stream', perSecond: 1e6 }), 'expected a number from 0 to 10'],
    [withAction({ kind: 'wipe', node: 7 }), 'node is 7; expected one of 1, 2, 3, 4, 5, 6'],
    [withAction({ kind: 'cut', from: 1, to: [1] }), 'actions[0].to[0] is 1'],
    [withAction({ kind: 'configure', settings: { network: 'constructor' } }), '"constructor"'],
    [
      changed({ actions: [9, 3].map((atMs) => ({ kind: 'send', atMs })) }),
      'actions[1].atMs is 3; expected a number from 9',
    ],
  ])('are refused with the place of the mistake (%#)', (text, message) => {
    expect(() => parseScenario(text)).toThrow(message);
  });
});
