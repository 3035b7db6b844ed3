/** Measures the age of recovery points on virtual time, with default settings and S3's latency. */
import { expect, it } from 'vitest';
import { BackupScene, compacted, tiered } from '../../sim/scenarios/backups.ts';

const combined = 'broker,controller';

it('keeps the newest recovery point under 2 minutes old, with 1,000 busy partitions and 40 ms per request', () => {
  const script = async (scene: BackupScene): Promise<void> => {
    const { admin, client, cluster, world } = scene;
    cluster.bucket.behavior = () => ({ appliedAfterMs: 20, respondsAfterMs: 40 });
    const topics = Object.entries({ tiered, compacted });
    for (const [name, config] of topics) await admin.createTopic({ name, partitions: 500, config });
    const records = topics.flatMap(([topic]) =>
      Array.from({ length: 500 }, (_, partition) => ({ topic, partition, key: 'k', value: 'v' })),
    );
    const producer = client.producer();
    let maxAgeMs = 0;
    for (let second = 0; second < 100; second++) {
      if (second % 20 === 0) await producer.sendBatch(records);
      await world.sleep(1_000);
      maxAgeMs = Math.max(
        maxAgeMs,
        cluster.node(1)?.running?.broker?.backupStatus?.ageMs ?? Infinity,
      );
    }
    console.log(`The newest recovery point was at most ${Math.round(maxAgeMs / 1_000)} s old.`);
    expect(maxAgeMs).toBeLessThan(120_000);
  };
  return BackupScene.play(script, {}, [combined, combined, combined]);
});
