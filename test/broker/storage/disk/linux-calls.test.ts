import { execFileSync, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { writeAll } from '../../../../broker/storage/disk/file-system.ts';
import { nodeFileSystem } from '../../../../broker/storage/disk/node-file-system.ts';
import { root } from '../../../support/repository.ts';

/** The temporary directory is often in memory, where no page can be evicted. */
const folder = join(root, 'node_modules/.cache');
const supportedFileSystems = { ext4: 0xef53, xfs: 0x58465342, btrfs: 0x9123683e };
const isSupported =
  process.platform === 'linux' &&
  Object.values(supportedFileSystems).includes(statfsSync(root).type);

const content = randomBytes(64 * 1024);

async function openFile() {
  mkdirSync(folder, { recursive: true });
  const directory = mkdtempSync(join(folder, 'page-cache-'));
  const path = join(directory, 'segment');
  const file = await nodeFileSystem().open(path, 'create');
  onTestFinished(() => file.close().finally(() => rmSync(directory, { recursive: true })));
  await writeAll(file, [content], 0);
  return { file, path };
}

describe.skipIf(!isSupported)(
  'reading from the page cache on the event loop',
  { tags: 'slow' },
  () => {
    test('fills exactly the given view, from the given position', async () => {
      const { file } = await openFile();
      const memory = Buffer.alloc(300);
      expect(file.tryReadInline?.(memory.subarray(100, 200), 5_000)).toBe(100);
      expect(memory).toEqual(
        Buffer.concat([Buffer.alloc(100), content.subarray(5_000, 5_100), Buffer.alloc(100)]),
      );
    });

    test('stops at the end of the file, and reads nothing from a closed one', async () => {
      const { file } = await openFile();
      expect(file.tryReadInline?.(Buffer.alloc(100), content.length - 10)).toBe(10);
      await file.close();
      expect(file.tryReadInline?.(Buffer.alloc(100), 0)).toBe(0);
    });

    // A miss starts the kernel's read-ahead, so a fast disk may deliver the first pages in time.
    test('does not wait for a file that is only on the disk', { tags: 'slow' }, async () => {
      const { file, path } = await openFile();
      const large = Buffer.alloc(64 * 1024 * 1024, 1);
      await writeAll(file, [large], 0);
      await file.sync();
      execFileSync('dd', [`if=${path}`, 'iflag=nocache', 'count=0', 'status=none']);
      expect(file.tryReadInline?.(large, 0)).toBeLessThan(large.length);
    });
  },
);

describe.skipIf(process.platform !== 'linux')('checksums by aws-crt', () => {
  /** Runs a script in a new process, then has WebAssembly read outside its memory. */
  function runThenTrap(script: string): string {
    const module =
      '0061736d01000000010401600000030201000503010001070501016600000a0a010800417f2802001a0b';
    const source = `
      import { crc32cProvider } from './dist/proto/records/crc32c.js';
      import { enableFastChecksums } from './dist/broker/main/fast-checksums.js';
      ${script}
      console.log(crc32cProvider());
      const { instance } = await WebAssembly.instantiate(Buffer.from('${module}', 'hex'));
      try { instance.exports.f(); } catch (error) { console.log(error.name); }`;
    const args = ['--input-type=module', '--eval', source];
    return spawnSync(process.execPath, args, { cwd: root, encoding: 'utf8' }).stdout;
  }

  test("are not loaded into an application's process", () => {
    expect(runThenTrap('')).toBe('@node-rs/crc32\nRuntimeError\n');
  });

  test("leave a node with V8's handler for faults in WebAssembly", () => {
    expect(runThenTrap('enableFastChecksums();')).toBe('aws-crt\nRuntimeError\n');
  });
});
