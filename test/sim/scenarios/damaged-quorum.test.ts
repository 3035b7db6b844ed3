import { describe, it } from 'vitest';
import {
  expectChunksCombined,
  expectEntriesCombined,
  expectWaitWithoutCopy,
} from './damaged-quorum.ts';

describe('a quorum in which every voter has damage', { tags: 'slow' }, () => {
  it('returns by itself if each entry has one intact copy', expectEntriesCombined);

  it('returns by itself if each chunk of the snapshot has one intact copy', expectChunksCombined);

  it('waits if a committed entry has no intact copy', expectWaitWithoutCopy);
});
