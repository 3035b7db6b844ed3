import { describe, expect, it } from 'vitest';
import { encodeRecords, record } from '../../../proto/metadata/records.ts';
import { featureLevels } from '../../../proto/model/feature-levels.ts';
import { loneController } from '../lone-controller.ts';

describe('MetadataStateMachine', () => {
  it('throws when the cluster finalises a feature level that this node does not support', () => {
    const { log } = loneController();
    const level = featureLevels.featureMax + 1;
    const raised = encodeRecords([record('featureLevelFinalised', { level })]);
    expect(() => log.propose(raised)).toThrow(`the cluster is at feature level ${level}`);
  });
});
