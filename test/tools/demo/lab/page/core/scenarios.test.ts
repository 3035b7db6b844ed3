import { describe, expect, it } from 'vitest';
import { labLimits, type Scenario } from '../../../../../../tools/demo/lab/messages.ts';
import {
  controlsAt,
  decodeScenario,
  encodeScenario,
  refusalAt,
} from '../../../../../../tools/demo/lab/page/core/scenarios.ts';
import { defaultScenario } from '../../../../../../tools/demo/lab/scenario.ts';

const scenario: Scenario = {
  ...defaultScenario('1.2.3'),
  actions: [
    { kind: 'stream', perSecond: 5, atMs: 0.125 },
    { kind: 'configure', settings: { acks: 'leader' }, atMs: 100 },
  ],
  endMs: 200,
};

describe('scenarios in the lab’s page', () => {
  it('shows in the controls what had been chosen at the playhead', () => {
    expect([0, 99, 100].map((atMs) => controlsAt(scenario, atMs))).toMatchObject([
      { perSecond: 0, settings: { acks: 'all' } },
      { perSecond: 5, settings: { acks: 'all' } },
      { perSecond: 5, settings: { acks: 'leader', minIsr: 2 } },
    ]);
  });

  it('reads a link back, and explains every way of cutting it short', () => {
    const link = encodeScenario(scenario);
    expect(decodeScenario(link)).toEqual(scenario);
    for (let length = 0; length < link.length; length++)
      expect(() => decodeScenario(link.slice(0, length))).toThrow('ask for a new copy');
    expect(() => decodeScenario('<script>')).toThrow('its link is damaged');
  });

  it('refuses an action at a limit, but not at an earlier moment of the same run', () => {
    const actions = Array.from(
      { length: labLimits.actions },
      (_, atMs) => ({ kind: 'send', atMs }) as const,
    );
    const full = { ...scenario, actions };
    expect(refusalAt(full, 999)).toMatch('limit of 1000 actions. Rewind');
    expect(refusalAt(full, 998)).toBeUndefined();
    expect(refusalAt(scenario, labLimits.durationMs)).toMatch('30 simulated minutes');
  });
});
