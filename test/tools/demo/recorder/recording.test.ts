import { describe, expect, it } from 'vitest';
import { Recording } from '../../../../tools/demo/recorder/recording.ts';

function recordingWithSamples() {
  const recording = new Recording(() => 0);
  const sample = (key: string, atMs: number): void =>
    recording.sample(key, { kind: 'figure', atMs, name: key, value: `as of ${atMs}` });
  const kept = () =>
    recording.find('figure').map(({ name, value, atMs }) => `${atMs}: ${name} ${value}`);
  return { recording, sample, kept };
}

describe('samples in a recording', () => {
  it('are thinned to the latest of each state, and all describe the moment at which they are kept', () => {
    const { recording, sample, kept } = recordingWithSamples();
    for (const atMs of [1, 2, 3]) sample('leader', atMs);
    sample('follower', 2);
    recording.keepSamples(5);
    expect(kept()).toEqual(['5: leader as of 3', '5: follower as of 2']);
  });

  it('stay in order if a newer one arrives after an older one was kept', () => {
    const { recording, sample, kept } = recordingWithSamples();
    sample('leader', 1);
    recording.keepSamples(5);
    sample('leader', 3);
    expect(kept()).toEqual(['5: leader as of 1', '5: leader as of 3']);
  });

  it('are not thinned away if they arrive after the event that they preceded', () => {
    const { recording, sample, kept } = recordingWithSamples();
    recording.keepSamples(5);
    for (const atMs of [4, 6, 7]) sample('leader', atMs);
    recording.keepSamples(9);
    expect(kept()).toEqual(['5: leader as of 4', '9: leader as of 7']);
  });

  it('describe the moment of an event that arrives after newer samples', () => {
    const { recording, sample, kept } = recordingWithSamples();
    sample('leader', 2);
    sample('producer', 3);
    sample('leader', 6);
    recording.keepSamples(5);
    expect(kept()).toEqual(['5: leader as of 2', '5: producer as of 3']);
  });

  it('describe the moment of an event that arrives after a later moment was kept', () => {
    const { recording, sample, kept } = recordingWithSamples();
    sample('leader', 1);
    sample('producer', 3);
    recording.keepSamples(9);
    recording.keepSamples(5);
    sample('leader', 2);
    expect(kept().toSorted()).toEqual([
      '5: leader as of 1',
      '5: leader as of 2',
      '5: producer as of 3',
      '9: leader as of 1',
      '9: leader as of 2',
      '9: producer as of 3',
    ]);
  });
});
