/**
 * Changes metadata continuously while the active controller is killed or transfers leadership, then
 * audits the Raft logs on disk.
 */
import { expect, test } from 'vitest';
import { connect } from '../../../client/index.ts';
import { killTrial, type TrialContext, transferTrial } from '../../support/controller-trials.ts';
import { MetadataWriter } from '../../support/metadata-writer.ts';
import { ProcessCluster } from '../../support/process-cluster.ts';
import { auditMetadata, readQuorumLog } from '../../support/quorum-audit.ts';

const kills = 12;
const transfers = 6;

test('controller failovers neither lose nor duplicate acknowledged metadata changes', async () => {
  const cluster = await ProcessCluster.start({ nodes: 2, controllers: 3 });
  try {
    const client = await connect({ brokers: cluster.brokers });
    const writers = [0, 1, 2].map((index) => new MetadataWriter(client, `writer-${index}`));
    const context: TrialContext = { cluster, client, writers, progress: () => undefined };
    for (let round = 0; round < kills; round++) await killTrial(context);
    for (let round = 0; round < transfers; round++) await transferTrial(context);
    await Promise.all(writers.map((writer) => writer.stop()));
    await client.close();
    await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
    const logs = await Promise.all(cluster.nodes.slice(2).map(({ data }) => readQuorumLog(data)));
    const histories = writers.map(({ history }) => history);
    const { acknowledged, ...violations } = auditMetadata(histories, logs);
    expect(violations).toEqual({ lost: 0, doubled: 0, disordered: 0, forked: 0 });
    expect(histories.flatMap(({ failures }) => [...failures])).toEqual([]);
    // Each trial waits for 35 changes per writer.
    expect(acknowledged).toBeGreaterThan((kills + transfers) * writers.length * 35);
  } finally {
    await cluster.stop();
  }
});
