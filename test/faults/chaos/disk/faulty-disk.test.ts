import { describe, expect, test } from 'vitest';
import type { FileSystem } from '../../../../broker/storage/disk/file-system.ts';
import { MemoryDisk } from '../../../../tools/testing/virtual/memory-disk.ts';
import { MemoryKeyValueStorage } from '../../../../tools/testing/virtual/memory-key-value.ts';
import {
  errnoOf,
  fileSystemConformance,
} from '../../../broker/storage/disk/file-system.conformance.ts';
import {
  keyValueConformance,
  putOf,
  textOf,
} from '../../../proto/runtime/key-value.conformance.ts';
import { scratch } from '../../../proto/runtime/node/scratch.ts';
import {
  type DiskFaults,
  DiskFaultWatcher,
  FaultyFileSystem,
  faultyKeyValueOpener,
  noDiskFaults,
  setDiskFaults,
  takeHits,
} from './faulty-disk.ts';

function createGate(faults: Partial<DiskFaults>) {
  return {
    current: { ...noDiskFaults, ...faults },
    hits: 0,
    hit() {
      this.hits++;
    },
  };
}

const segmentPath = '/log/00000000000000000000.log';

async function diskWith(faults: Partial<DiskFaults>) {
  const inner: FileSystem = new MemoryDisk().mount();
  await inner.makeDirectory('/log');
  const gate = createGate(faults);
  const file = await new FaultyFileSystem(inner, gate).open(segmentPath, 'create');
  return { inner, gate, file };
}

describe('FaultyFileSystem with no active fault', () => {
  fileSystemConformance(() => {
    const disk = new MemoryDisk();
    return Promise.resolve({
      fileSystem: new FaultyFileSystem(disk.mount(), createGate({})),
      root: '/',
    });
  });
});

describe('faultyKeyValueOpener with no active fault', () => {
  keyValueConformance(() =>
    Promise.resolve({
      opener: faultyKeyValueOpener(new MemoryKeyValueStorage().mount(), createGate({})),
      directory: '/meta',
    }),
  );
});

test.each(['read', 'write', 'sync'] as const)(
  'FaultyFileSystem fails a %s with EIO and counts the injected fault',
  async (kind) => {
    const { gate, file } = await diskWith({ failing: [kind] });
    const operation = {
      read: () => file.read(Buffer.alloc(1), 0),
      write: () => file.write([Buffer.from('x')], 0),
      sync: () => file.sync(),
    };
    expect(await errnoOf(operation[kind]())).toBe('EIO');
    expect(gate.hits).toBe(1);
  },
);

test('a full disk accepts a partial write, then fails with ENOSPC and reports no free space', async () => {
  const { inner, gate, file } = await diskWith({ isFull: true });
  expect(await file.write([Buffer.from('12345678')], 0)).toBe(4);
  expect(await errnoOf(file.write([Buffer.from('5678')], 4))).toBe('ENOSPC');
  expect(await new FaultyFileSystem(inner, gate).freeBytes('/log')).toBe(0);
  expect(await (await inner.open(segmentPath, 'read')).size()).toBe(4);
});

test('a fault-injecting key-value store rejects every commit after a failed one', async () => {
  const gate = createGate({ failing: ['commit'] });
  const opener = faultyKeyValueOpener(new MemoryKeyValueStorage().mount(), gate);
  const store = await opener.open('/meta', { durability: 'synced', tables: ['state'] });
  await expect(store.commit([putOf('a', '1')])).rejects.toMatchObject({ code: 'STORAGE_ERROR' });
  gate.current = noDiskFaults;
  await expect(store.commit([putOf('b', '1')])).rejects.toMatchObject({ code: 'STORAGE_ERROR' });
  expect(textOf(store.range('state', {}))).toEqual([]);
});

test('a fault-injecting key-value store applies delayed commits in call order', async () => {
  const gate = createGate({ slowMs: 30 });
  const opener = faultyKeyValueOpener(new MemoryKeyValueStorage().mount(), gate);
  const store = await opener.open('/meta', { durability: 'synced', tables: ['state'] });
  const first = store.commit([putOf('a', 'first')]);
  gate.current = noDiskFaults;
  await store.commit([putOf('a', 'second')]);
  await first;
  expect(textOf(store.range('state', {}))).toEqual(['a=second']);
});

test('DiskFaultWatcher applies changes to the injected disk faults and reports when they trigger', async () => {
  const { root, dispose } = await scratch();
  const data = `${root}/node-1`;
  setDiskFaults(data, { slowMs: 7 });
  const watcher = DiskFaultWatcher.start(data);
  expect(watcher.current).toEqual({ ...noDiskFaults, slowMs: 7 });
  watcher.hit();
  expect(takeHits(data)).toBe(1);
  setDiskFaults(data, {});
  await expect.poll(() => watcher.current).toEqual(noDiskFaults);
  await dispose();
});
