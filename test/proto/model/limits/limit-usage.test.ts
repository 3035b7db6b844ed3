import { describe, expect, it } from 'vitest';
import { clusterLimitUsage } from '../../../../proto/metadata/cluster-limits.ts';
import { emptyImage } from '../../../../proto/metadata/image.ts';
import { type LimitUsage, limitFindings } from '../../../../proto/model/limits/limit-usage.ts';

const shown = { hideNames: false };
const atQuota: LimitUsage = {
  ...{ limit: 'connections', scope: 'principal', name: 'shop', unit: 'connections' },
  ...{ used: 10, max: 10, fix: 'close some' },
};

describe('limitFindings', () => {
  const withPartitions = (partitionCount: number) =>
    limitFindings(1, clusterLimitUsage({ ...emptyImage, partitionCount }), shown);

  it('is silent below 80% of a limit of the cluster, warns from there, and reports a problem at it', () => {
    expect(withPartitions(95_999)).toBeUndefined();
    expect(withPartitions(119_999)).toEqual({
      problems: [],
      warnings: [
        'Warning: The cluster has used 90% of its limit of 120000 partitions. To fix this, delete unused topics.',
      ],
    });
    expect(withPartitions(120_000)).toMatchObject({
      problems: [expect.stringContaining('has reached its limit of 120000 partitions')],
      warnings: [],
    });
  });

  it('only warns of a principal at its limit, and can hide its name', () => {
    expect(limitFindings(2, [atQuota], shown)?.problems).toEqual([]);
    expect(limitFindings(2, [atQuota], shown)?.warnings.join()).toContain('"shop" on broker 2');
    expect(limitFindings(2, [atQuota], { hideNames: true })?.warnings.join()).not.toContain('shop');
  });

  it('keeps the problem of a node among any number of principals at their limits', () => {
    const usage = Array.from({ length: 500 }, () => atQuota);
    usage.push({ ...atQuota, scope: 'node' });
    const findings = limitFindings(1, usage, shown);
    expect([findings?.problems.length, findings?.warnings.length]).toEqual([1, 20]);
  });
});
