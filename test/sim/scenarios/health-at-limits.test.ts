import { describe, expect, it } from 'vitest';
import { isOverStateQuota } from '../../../proto/model/limits/client-state.ts';
import { namesInPartition } from '../../support/state-pools.ts';
import { createScraper } from './setup.ts';
import { startWithQuota, writers } from './state-quotas.ts';

/** Adds groups to one pool until it refuses one, and returns the verdict after each. */
async function fillPool(statePercentage: number) {
  const started = await startWithQuota(statePercentage);
  const { run, operator, tenant } = started;
  const verdicts = [];
  for (const group of namesInPartition(0, 'g', 1_000)) {
    const refusal = await run(writers.groups(tenant, group)).catch((error: unknown) => error);
    verdicts.push(await run(operator.admin.health()));
    if (isOverStateQuota(refusal)) break;
  }
  return { ...started, verdicts };
}

describe('health at a limit', { tags: 'slow' }, () => {
  it('warns before a pool of the node is full, and is degraded once it refuses', async () => {
    const { verdicts, world, node } = await fillPool(100);
    const warned = verdicts.find(({ notes }) => notes.length > 0);
    expect(warned).toMatchObject({
      status: 'healthy',
      notes: [expect.stringMatching(/^Warning: Node 1 has used 80% of its limit of \d+ bytes/)],
    });
    expect(verdicts.at(-1)).toMatchObject({
      status: 'degraded',
      problems: [expect.stringMatching(/^Node 1 has reached .* __groups\/0.*state\.heap\.bytes/)],
    });
    const metric = 'limit_used_ratio{limit="state-groups",scope="node"}';
    expect(await createScraper(world)(node, metric)).toBe(1);
  });

  it('only warns of a principal at its state quota', async () => {
    const { verdicts } = await fillPool(50);
    expect(verdicts.at(-1)).toMatchObject({
      status: 'healthy',
      notes: [
        expect.stringMatching(/^Warning: Principal "tenant" on broker 1 has reached .*quota set/),
      ],
    });
  });
});
