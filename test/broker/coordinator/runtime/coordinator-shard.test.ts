import { describe, expect, it } from 'vitest';
import { BatchBuilder, unsequenced } from '../../../../proto/records/batch-builder.ts';
import { loadShard } from '../group/shard-fixture.ts';

describe('CoordinatorShard', () => {
  it('fails to load a log with an unknown record instead of skipping it', async () => {
    const builder = new BatchBuilder({ maxBytes: 1000 });
    builder.append(0, Buffer.of(8, 99), Buffer.of(8, 1), []);
    await expect(loadShard([builder.seal(unsequenced)])).rejects.toMatchObject({
      code: 'UNSUPPORTED_VERSION',
    });
  });
});
