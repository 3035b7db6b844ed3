/** Brings a controller's data from a level at which nodes no longer run into a state from which they do. */
import { openMetaStore } from '../../../broker/main/meta-store.ts';
import { openQuorumStore } from '../../../controller/raft/store.ts';
import { storedFeatureLevel } from '../../../controller/state/quorum-recovery.ts';
import { encodeChange, record } from '../../../proto/metadata/records.ts';
import { featureLevels, isRetiredLevel } from '../../../proto/model/cluster/feature-levels.ts';
import { logIndex } from '../../../proto/model/offset.ts';
import type { KeyValueOpener } from '../../../proto/runtime/key-value.ts';

/**
 * Appends the change that finalizes the lowest supported level, as if version 0.2.0 had died right
 * after storing it. The directory is still in its old format, and its log begins at the old level.
 */
export async function finalizeIfRetired(opener: KeyValueOpener, directory: string): Promise<void> {
  const store = await openMetaStore(opener, directory);
  try {
    if (!isRetiredLevel(storedFeatureLevel(store))) return;
    const quorum = await openQuorumStore(store);
    const { entries, base, hard } = quorum.loaded;
    const index = logIndex((entries.at(-1) ?? base).index + 1);
    const level = featureLevels.minFeatureLevel;
    const data = encodeChange([record('featureLevelFinalized', { level })]);
    await quorum.persist([
      { kind: 'append', entries: [{ index, term: hard.term, body: { kind: 'command', data } }] },
    ]);
  } finally {
    await store.close();
  }
}
