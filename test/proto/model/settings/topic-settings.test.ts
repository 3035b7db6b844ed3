import { describe, expect, it } from 'vitest';
import { formatSettingError, validateSetting } from '../../../../proto/model/settings/setting.ts';
import {
  effectiveMinIsr,
  effectiveSemiSyncReplicas,
  readTopicSettings,
  topicSettings,
  validateTopicSetting,
} from '../../../../proto/model/settings/topic-settings.ts';

const defaults = readTopicSettings(new Map());

describe('topic settings', () => {
  it('have valid defaults', () => {
    for (const setting of topicSettings)
      expect(validateSetting(setting, setting.default ?? '')).toBeUndefined();
  });

  it('default to the documented values', () => {
    expect(defaults).toMatchObject({
      retentionMs: 604_800_000,
      retentionBytes: undefined,
      segmentBytes: 134_217_728,
      maxMessageBytes: 1_048_588,
      flush: 'ack',
      semiSyncTimeoutMs: 10_000,
      semiSyncOnTimeout: 'fail',
      maxLagTimeMs: 5_000,
      uncleanRecovery: 'wait',
    });
  });

  it.each([
    ['retention.ms', '-2', '-1 to'],
    ['flush', 'never', 'one of ack, os'],
    ['min.insync.replicas', '0', '1 to 32'],
    ['max.message.bytes', '1e6', '0 to'],
    ['semi.sync.replicas', 'most', 'majority, or 0 to 32'],
    ['retention.m', '1', 'did you mean retention.ms'],
  ])('reject %s=%s and describe the valid values', (name, value, accepted) => {
    const error = validateTopicSetting(name, value);
    expect(error).toBeDefined();
    if (error !== undefined) expect(formatSettingError(error)).toContain(accepted);
  });

  it('keep all records of a tiered topic whose cleanup.policy is empty', () => {
    const config = {
      'cleanup.policy': '',
      'remote.storage.enable': 'true',
      'retention.bytes': '1',
    };
    expect(readTopicSettings(new Map(Object.entries(config)))).toMatchObject({
      retentionMs: undefined,
      retentionBytes: undefined,
    });
  });

  it('cap min.insync.replicas and semi.sync.replicas according to the replica count', () => {
    expect([1, 2, 3, 5].map((n) => effectiveMinIsr(defaults, n))).toEqual([1, 2, 2, 2]);
    expect([1, 2, 3, 4, 5].map((n) => effectiveSemiSyncReplicas(defaults, n))).toEqual([
      1, 2, 2, 3, 3,
    ]);
    const set = readTopicSettings(
      new Map([
        ['min.insync.replicas', '3'],
        ['semi.sync.replicas', '0'],
      ]),
    );
    expect(effectiveMinIsr(set, 3)).toBe(3);
    expect(effectiveSemiSyncReplicas(set, 3)).toBe(0);
  });
});
