import { describe, expect, it } from 'vitest';
import {
  type Download,
  DownloadCache,
  whenDownloaded,
} from '../../../broker/tiering/download-cache.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';

const blockBytes = 100_000;

/** A cache with space for two downloads. */
function createCache() {
  const time = new VirtualTime();
  const started: string[] = [];
  const download = (key: string): Download<{ key: string }> => ({
    key,
    bytes: blockBytes,
    load() {
      started.push(key);
      return key === 'bad' ? Promise.reject(new Error('failed')) : Promise.resolve({ key });
    },
  });
  return {
    time,
    started,
    download,
    cache: new DownloadCache<{ key: string }>(time.clock, 2 * blockBytes),
  };
}

describe('DownloadCache', () => {
  it('shares downloads, and makes a reader wait instead of evicting an unread one', async () => {
    const { cache, download, started } = createCache();
    for (const key of ['a', 'a', 'b']) await cache.get(download(key));
    const waiting = whenDownloaded(() => cache.get(download('c')));
    expect(started).toEqual(['a', 'b']);
    cache.release('b');
    expect(await waiting).toEqual({ key: 'c' });
    expect(cache.get(download('a'))).toEqual({ key: 'a' });
  });

  it('evicts the downloads of readers that went away', async () => {
    const { cache, download, time } = createCache();
    for (const key of ['a', 'b']) await cache.get(download(key));
    expect(
      await time.complete(
        whenDownloaded(() => cache.get(download('c'))),
        5_000,
      ),
    ).toEqual({ key: 'c' });
  });

  it('uses at most half of its space for reading ahead', () => {
    const { cache, download, started } = createCache();
    for (const key of ['a', 'b']) cache.prefetch(download(key));
    expect(started).toEqual(['a']);
  });

  it('does not read ahead while a reader waits for space', async () => {
    const { cache, download, started, time } = createCache();
    await cache.get({ ...download('small'), bytes: 1 });
    const waiting = whenDownloaded(() =>
      cache.get({ ...download('large'), bytes: 2 * blockBytes }),
    );
    cache.prefetch({ ...download('next'), bytes: 1 });
    await time.complete(waiting, 5_000);
    expect(started).toEqual(['small', 'large']);
  });

  it('repeats a failure for a while before it tries again', async () => {
    const { cache, download, started, time } = createCache();
    await cache.get(download('bad'));
    expect(() => cache.get(download('bad'))).toThrow('failed');
    await time.advance(5_000);
    await cache.get(download('bad'));
    expect(started).toEqual(['bad', 'bad']);
  });
});
