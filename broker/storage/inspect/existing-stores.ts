/** Opening a store makes it. Who only looks reads a lost one as empty, and leaves its place free for a copy. */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { KeyValueOpener, KeyValueStore } from '../../../proto/runtime/key-value.ts';

const lostStore: KeyValueStore = {
  get: () => undefined,
  range: () => [],
  commit: () => Promise.reject(new HighwaterError('STORAGE_ERROR', 'the store is not there')),
  close: () => Promise.resolve(),
};

/** Opens only the stores that are there. */
export function existingStores(
  stores: KeyValueOpener,
  isThere: (directory: string) => Promise<boolean>,
): KeyValueOpener {
  return {
    open: async (directory, options) =>
      (await isThere(directory)) ? stores.open(directory, options) : lostStore,
    wipe: (directory) => stores.wipe(directory),
  };
}
