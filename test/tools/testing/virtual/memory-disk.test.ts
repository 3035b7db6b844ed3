import { describe, expect, test } from 'vitest';
import { writeAll } from '../../../../broker/storage/disk/file-system.ts';
import { MemoryDisk } from '../../../../tools/testing/virtual/memory-disk.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';
import {
  contentOf,
  errnoOf,
  fileSystemConformance,
  put,
} from '../../../broker/storage/disk/file-system.conformance.ts';
import {
  flipBit,
  rememberRange,
  truncateFile,
  zeroRange,
} from '../../../support/runtime/disk-damage.ts';
import {
  allOf,
  failWith,
  hang,
  nth,
  onOperation,
  onPath,
  shortTo,
  skip,
  slowBy,
} from '../../../support/runtime/disk-faults.ts';

const random = new SeededRandom(3);

describe('MemoryFileSystem', () => {
  fileSystemConformance(async () => {
    const fileSystem = new MemoryDisk().mount();
    await fileSystem.makeDirectory('/data');
    return { fileSystem, root: '/data' };
  });
});

describe('MemoryFileSystem with latency', () => {
  fileSystemConformance(async () => {
    const disk = new MemoryDisk();
    disk.latency = () => 0.01;
    const fileSystem = disk.mount({ ...tickClock, wall: () => 0 });
    await fileSystem.makeDirectory('/data');
    return { fileSystem, root: '/data' };
  });
});

/** A clock on which every wait takes one tick of the real event loop. */
const tickClock = {
  now: () => 0,
  after: (_ms: number, callback: () => void) => {
    const immediate = setImmediate(callback);
    return { cancel: () => clearImmediate(immediate) };
  },
  soon: (callback: () => void) => {
    setImmediate(callback);
  },
};

describe('MemoryDisk power loss', () => {
  test('keeps synced bytes and directory entries', async () => {
    for (let seed = 0; seed < 50; seed++) {
      const { disk, file } = await diskWith('durable');
      await file.write([Buffer.from('unsynced')], 7);
      disk.crash(new SeededRandom(seed));
      expect((await contentOf(disk.mount(), '/d/a')).slice(0, 7)).toBe('durable');
    }
  });

  test('may keep, drop, tear and reorder unsynced writes, and extend with zeros', {
    tags: 'slow',
  }, async () => {
    const outcomes = new Set<string>();
    for (let seed = 0; seed < 400; seed++) {
      const { disk, file } = await diskWith('');
      await file.write([Buffer.alloc(4096, 'a')], 0);
      await file.write([Buffer.alloc(4096, 'b')], 4096);
      disk.crash(new SeededRandom(seed));
      const content = await contentOf(disk.mount(), '/d/a');
      expect(content.length).toBeLessThanOrEqual(8192);
      // One letter for each sector of 512 bytes; a sector is never half written.
      const sectors = content.match(/[^]{512}/g) ?? [];
      for (const sector of sectors) expect(new Set(sector).size).toBe(1);
      outcomes.add(sectors.map((sector) => sector.charAt(0).replace('\0', '0')).join(''));
    }
    expect(outcomes).toContain('');
    expect(outcomes).toContain('aaaaaaaabbbbbbbb');
    expect(outcomes).toContain('00000000bbbbbbbb');
    expect(outcomes).toContain('aaaaaaaa');
    expect(outcomes).toContain('0'.repeat(16));
    expect(outcomes.size).toBeGreaterThan(20);
  });

  test('keeps only a prefix of the unsynced writes in prefix mode', async () => {
    const lengths = new Set<number>();
    for (let seed = 0; seed < 200; seed++) {
      const { disk, file } = await diskWith('');
      for (let index = 0; index < 4; index++) {
        await file.write([Buffer.alloc(1024, 'x')], index * 1024);
      }
      disk.crash(new SeededRandom(seed), 'prefix');
      const content = await contentOf(disk.mount(), '/d/a');
      expect(content).toBe('x'.repeat(content.length));
      lengths.add(content.length);
    }
    expect(lengths).toEqual(new Set([0, 512, 1024, 1536, 2048, 2560, 3072, 3584, 4096]));
  });

  test('discards all unsynced changes in drop mode and none in keep mode', async () => {
    for (const [mode, expected] of [
      ['drop', 'durable'],
      ['keep', 'dur'],
    ] as const) {
      const { disk, file } = await diskWith('durable');
      await file.truncate(3);
      disk.crash(random, mode);
      expect(await contentOf(disk.mount(), '/d/a')).toBe(expected);
    }
  });

  test('loses a created file whose directory was not synced, even if the file was', async () => {
    const { disk, fs } = await diskWith('');
    const file = await fs.open('/d/new', 'create');
    await file.write([Buffer.from('x')], 0);
    await file.sync();
    disk.crash(random, 'drop');
    expect(await disk.mount().list('/d')).toEqual(['a']);
  });

  test('undoes a rename or a remove at random until the directory is synced', async () => {
    const outcomes = new Set<string>();
    for (let seed = 0; seed < 60; seed++) {
      const { disk, fs } = await diskWith('old');
      const file = await fs.open('/d/tmp', 'create');
      await file.write([Buffer.from('new')], 0);
      await file.sync();
      await fs.rename('/d/tmp', '/d/a');
      disk.crash(new SeededRandom(seed));
      outcomes.add(
        `${await contentOf(disk.mount(), '/d/a')} ${String(await disk.mount().list('/d'))}`,
      );
    }
    expect(outcomes).toEqual(new Set(['old a', 'old a,tmp', 'new a']));
    const { disk, fs } = await diskWith('old');
    await fs.remove('/d/a');
    await fs.syncDirectory('/d');
    disk.crash(random, 'drop');
    expect(await disk.mount().list('/d')).toEqual([]);
  });

  test('a rename between directories is durable once both are synced', async () => {
    const { disk, fs } = await diskWith('text');
    await fs.makeDirectory('/e');
    await fs.syncDirectory('/');
    await fs.rename('/d/a', '/e/a');
    await fs.syncDirectory('/e');
    disk.crash(random, 'drop');
    expect(await disk.mount().list('/d')).toEqual(['a']);
    const again = disk.mount();
    await again.rename('/d/a', '/e/a');
    await again.syncDirectory('/e');
    await again.syncDirectory('/d');
    disk.crash(random, 'drop');
    expect(await disk.mount().list('/d')).toEqual([]);
    expect(await contentOf(disk.mount(), '/e/a')).toBe('text');
  });

  test('invalidates the handles, mounts and locks of the dead process', async () => {
    const { disk, fs, file } = await diskWith('text');
    expect(await fs.lock('/d/lock')).toBeDefined();
    disk.crash(random);
    expect(await errnoOf(file.read(Buffer.alloc(1), 0))).toBe('EBADF');
    expect(await errnoOf(fs.list('/d'))).toBe('EBADF');
    expect(await disk.mount().lock('/d/lock')).toBeDefined();
  });

  test('can lose a write that was made while a sync was in flight', async () => {
    const time = new VirtualTime();
    const disk = new MemoryDisk();
    const fs = disk.mount(time.clockFor('1'));
    const file = await fs.open('/a', 'create');
    await fs.syncDirectory('/');
    await file.write([Buffer.from('before')], 0);
    disk.latency = ({ kind }) => (kind === 'sync' ? 10 : 0);
    const synced = file.sync();
    await file.write([Buffer.from('after')], 6);
    await time.complete(synced, 100);
    disk.crash(random, 'drop');
    expect(await contentOf(disk.mount(), '/a')).toBe('before');
  });

  test('can persist a write that was still in flight', async () => {
    const time = new VirtualTime();
    const { disk } = await diskWith('');
    const fs = disk.mount(time.clockFor('1'));
    disk.latency = ({ kind }) => (kind === 'write' ? 10 : 0);
    const file = await fs.open('/d/a', 'write');
    void file.write([Buffer.from('text')], 0);
    await time.settle();
    disk.crash(random, 'keep');
    expect(await contentOf(disk.mount(), '/d/a')).toBe('text');
  });

  test('leaves the same disk contents for the same seed', async () => {
    const images = [1, 1].map(async (seed) => {
      const { disk, fs, file } = await diskWith('x'.repeat(10_000));
      for (let index = 0; index < 20; index++) {
        await file.write([Buffer.alloc(1000, index)], index * 700);
        await put(fs, `/d/${index}`, String(index));
      }
      disk.crash(new SeededRandom(seed));
      return [await contentOf(disk.mount(), '/d/a'), await disk.mount().list('/d')];
    });
    expect(await images[0]).toEqual(await images[1]);
  });
});

describe('MemoryDisk process kill', () => {
  test('keeps unsynced writes', async () => {
    const { disk, fs, file } = await diskWith('durable');
    await file.write([Buffer.from('unsynced')], 7);
    await put(fs, '/d/new', 'new');
    disk.killProcess();
    expect(await errnoOf(file.size())).toBe('EBADF');
    expect(await contentOf(disk.mount(), '/d/a')).toBe('durableunsynced');
    expect(await contentOf(disk.mount(), '/d/new')).toBe('new');
  });
});

describe('disk faults', () => {
  test('affect only matching operations, until the rule is removed', async () => {
    const { disk, fs, file } = await diskWith('text');
    const rule = disk.faults.add(
      allOf(onOperation('write'), onPath(/\/a$/), nth(2)),
      failWith('EIO'),
    );
    await put(fs, '/d/b', 'other paths do not count');
    expect(await file.write([Buffer.from('1')], 0)).toBe(1);
    expect(await errnoOf(file.write([Buffer.from('2')], 0))).toBe('EIO');
    expect(await file.write([Buffer.from('3')], 0)).toBe(1);
    expect(rule.hitCount).toBe(1);
    expect(await contentOf(fs, '/d/a')).toBe('3ext');
    const full = disk.faults.add(onOperation('open'), failWith('EMFILE'));
    expect(await errnoOf(fs.open('/d/a', 'read'))).toBe('EMFILE');
    full.remove();
    expect(await contentOf(fs, '/d/a')).toBe('3ext');
  });

  test('a short write resolves without an error, and writeAll writes the rest', async () => {
    const { disk, fs, file } = await diskWith('');
    disk.faults.add(onOperation('write'), shortTo(3));
    expect(await file.write([Buffer.from('ab'), Buffer.from('cdef')], 0)).toBe(3);
    await writeAll(file, [Buffer.from('0123'), Buffer.from('456789')], 0);
    disk.faults.clear();
    expect(await contentOf(fs, '/d/a')).toBe('0123456789');
  });

  test('slow operations take virtual time, hung ones wait for the fault to end', async () => {
    const time = new VirtualTime();
    const { disk } = await diskWith('text');
    const clock = time.clockFor('1');
    const fs = disk.mount(clock);
    const file = await fs.open('/d/a', 'write');
    disk.faults.add(allOf(onOperation('sync'), nth(1)), slowBy(250));
    await time.complete(file.sync(), 1000);
    expect(time.now()).toBe(250);
    const hung = disk.faults.add(onOperation('sync'), hang);
    let isSynced = false;
    void file.sync().then(() => {
      isSynced = true;
    });
    await time.advance(60_000);
    expect(isSynced).toBe(false);
    hung.remove();
    await time.settle();
    expect(isSynced).toBe(true);
  });

  test('after a failed sync the bytes stay visible and no later sync makes them durable', async () => {
    const { disk, fs, file } = await diskWith('durable');
    await file.write([Buffer.from('LOST!!!')], 0);
    disk.faults.add(allOf(onOperation('sync'), nth(1)), failWith('EIO'));
    expect(await errnoOf(file.sync())).toBe('EIO');
    expect(await contentOf(fs, '/d/a')).toBe('LOST!!!');
    await file.sync();
    await file.write([Buffer.from(' and more')], 7);
    await file.sync();
    disk.crash(random, 'drop');
    expect(await contentOf(disk.mount(), '/d/a')).toBe('durable and more');
  });

  test('a skipped sync reports success but persists nothing', async () => {
    const { disk, file } = await diskWith('durable');
    disk.faults.add(onOperation('sync', 'sync-directory'), skip);
    await file.write([Buffer.from('LOST!!!')], 0);
    await file.sync();
    disk.crash(random, 'drop');
    expect(await contentOf(disk.mount(), '/d/a')).toBe('durable');
  });

  test('a full disk causes a short write and then ENOSPC, until space is freed', async () => {
    const { disk, fs, file } = await diskWith('0123');
    await put(fs, '/d/other', '456789');
    disk.capacityBytes = 15;
    expect(await fs.freeBytes('/d')).toBe(5);
    expect(await file.write([Buffer.from('abcdefgh')], 4)).toBe(5);
    expect(await errnoOf(file.write([Buffer.from('f')], 9))).toBe('ENOSPC');
    expect(await file.write([Buffer.from('in place')], 0)).toBe(8);
    expect(await errnoOf(file.truncate(100))).toBe('ENOSPC');
    await fs.remove('/d/other');
    expect(await fs.freeBytes('/d')).toBe(6);
    await file.truncate(1);
    expect(await fs.freeBytes('/d')).toBe(14);
    disk.crash(random, 'drop');
    expect(await disk.mount().freeBytes('/d')).toBe(11);
  });

  test('the simulated disk counts its operations', async () => {
    const { disk, file } = await diskWith('');
    const before = disk.countOf('sync');
    await file.sync();
    expect(disk.countOf('sync')).toBe(before + 1);
  });
});

describe('disk damage', () => {
  test('corruption is visible to a running process and survives a power loss', async () => {
    const disk = new MemoryDisk();
    const fs = disk.mount();
    await put(fs, '/a', 'abcdefgh');
    await fs.syncDirectory('/');
    const restore = rememberRange(disk, '/a', 2, 4);
    flipBit(disk, '/a', 0);
    expect(await contentOf(fs, '/a')).toBe('`bcdefgh');
    zeroRange(disk, '/a', 1, 3);
    truncateFile(disk, '/a', 5);
    expect(await contentOf(fs, '/a')).toBe('`\0\0de');
    restore();
    disk.crash(new SeededRandom(1), 'drop');
    expect(await contentOf(disk.mount(), '/a')).toBe('`\0cde');
    expect(disk.usedBytes).toBe(5);
  });
});

/** A disk with one durable file `/d/a` of the given text. */
async function diskWith(text: string) {
  const disk = new MemoryDisk();
  const fs = disk.mount();
  await fs.makeDirectory('/d');
  await fs.syncDirectory('/');
  const file = await fs.open('/d/a', 'create');
  await writeAll(file, [Buffer.from(text)], 0);
  await file.sync();
  await fs.syncDirectory('/d');
  return { disk, fs, file };
}
