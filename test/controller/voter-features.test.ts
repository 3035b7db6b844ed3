import { expect, it } from 'vitest';
import { trackVoterFeatureLevels } from '../../controller/voter-features.ts';
import { encodeRecords, record } from '../../proto/metadata/records.ts';
import { featureLevels } from '../../proto/model/feature-levels.ts';
import { createMemoryWorld } from '../proto/link/memory-world.ts';
import { loneController } from './lone-controller.ts';

it('it is known what each voter speaks once it was heard, also one that is no broker', async () => {
  const world = createMemoryWorld();
  const first = await world.node(1, { identity: { featureMax: 3 } });
  const second = await world.node(2, { identity: { featureMax: 2 } });
  const voters = [first.identity];
  const levels = trackVoterFeatureLevels(first.endpoint, first.identity, () => voters);
  const spoken = () => levels().map(({ featureMax }) => featureMax);
  expect(spoken()).toEqual([3]);
  voters.push(second.identity);
  expect(spoken()).toEqual([3, undefined]);
  first.endpoint.open(second.address, 'raft', {
    onFrame: () => undefined,
    onClose: () => undefined,
  });
  await world.until(() => spoken()[1] === 2);
  await world.close();
});

it('a controller ends where the cluster has taken a feature level into use that it does not speak', async () => {
  const { ground } = loneController();
  const level = featureLevels.featureMax + 1;
  const raised = encodeRecords([record('featureLevelFinalised', { level })]);
  expect(() => ground.propose(raised)).toThrow(`the cluster is at feature level ${level}`);
});
