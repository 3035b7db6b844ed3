import { expect, it, onTestFinished } from 'vitest';
import { simulateDisaster } from './backup/simulate.ts';
import { simulateCluster } from './cluster/simulate.ts';
import { everyFeature } from './cluster/variants/variants.ts';
import { usePreemptedNode } from './scenarios/preempted-requests.ts';
import { slicingPoints, YieldRecorder } from './slicing-points.ts';

/** Only the real object stores use this, and a simulation replaces them. */
const outsideSimulations = 'broker/tiering/object-store/digest.ts';
const scriptedSeeds = 20;
const maxRandomSeeds = 60;

it('the simulator yields at every slicing point on some seed', {
  tags: 'slow',
  timeout: 900_000,
}, async () => {
  const points = slicingPoints().filter((point) => point !== outsideSimulations);
  expect(points).toEqual(expect.arrayContaining(['controller/raft/quorum.ts', 'metadata-update']));
  const recorder = new YieldRecorder();
  onTestFinished(() => recorder.stop());
  for (let seed = 1; seed <= scriptedSeeds; seed++) await usePreemptedNode(seed);
  for (let seed = 1; seed <= maxRandomSeeds && recorder.missing(points).length > 0; seed++) {
    const run =
      seed % 3 === 0 ? simulateDisaster(seed) : simulateCluster(seed, { variants: everyFeature });
    expect((await run).violation, `seed ${seed}`).toBeUndefined();
  }
  expect(recorder.missing(points)).toEqual([]);
});
