import { describe, expect, it } from 'vitest';
import { encodeRecords, record } from '../../../proto/metadata/records.ts';
import { featureLevels } from '../../../proto/model/cluster/feature-levels.ts';
import { loneController } from '../lone-controller.ts';

describe('MetadataStateMachine', () => {
  it('throws when the cluster finalizes a feature level that this node does not support', () => {
    const { log } = loneController();
    const level = featureLevels.maxFeatureLevel + 1;
    const raised = encodeRecords([record('featureLevelFinalized', { level })]);
    expect(() => log.propose(raised)).toThrow(`the cluster is at feature level ${level}`);
  });
});
