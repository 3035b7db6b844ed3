/** A backup must stay restorable by every later version. */

import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../client/index.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { runHighwater } from '../../support/backup-commands.ts';
import { capturedLevels, loadCapture, unpackFiles } from './archive.ts';

it.each(capturedLevels)(
  'verifies and restores the bucket of level %i',
  { timeout: 60_000 },
  async (level) => {
    const { root, dispose } = await scratch();
    onTestFinished(dispose);
    await unpackFiles(await loadCapture(level, 'bucket'), root);
    const url = `file://${root}`;
    expect((await runHighwater(`storage verify --from ${url}`)).output).toContain(
      '2 partitions and found 0 problems',
    );

    await using cluster = await startDevCluster({ nodes: 1, settings: { 'remote-storage': url } });
    const { output } = await runHighwater(`cluster restore --from ${url} --take-over --force`, {
      HIGHWATER_BROKERS: cluster.brokers.join(),
    });
    expect(output).toMatch(/tiered +0 +take over.*The restore is complete/s);
    await using hw = await connect({ brokers: cluster.brokers });
    for (const topic of ['tiered', 'compacted']) {
      const records: string[] = [];
      for await (const record of hw.reader({ topic, from: 'earliest', follow: false }))
        records.push(`${record.offset} ${record.text()}`);
      expect(records).toEqual(['0 first', '4 last']);
    }
    expect((await hw.groups.describe('billing')).partitions).toMatchObject([
      { committedOffset: 4n },
    ]);
    expect((await hw.admin.describeQueue('mail')).partitions).toMatchObject([{ startOffset: 0n }]);
    expect(await hw.admin.acls.list()).toMatchObject([{ resourceName: 'tiered' }]);
  },
);
