/** Checks a node's use of segment files against its budget of file descriptors (rule descriptor-budget). */
import type { FileHandle, FileSystem } from '../../../broker/storage/disk/file-system.ts';
import type { MemoryDisk } from '../../../tools/testing/virtual/memory-disk.ts';
import type { World } from '../world.ts';

/** A repair writes through a descriptor of the node's reserve. */
const reserve = 1;

interface WatchedProcess {
  readonly disk: MemoryDisk;
  readonly maxOpenFiles: number;
  /** False during recovery, which writes the bytes of a file again before it flushes them. */
  readonly isServing: () => boolean;
}

/**
 * Fails the run if more segment files are open for writing than the budget allows, or if a file is
 * used again after it was closed with unflushed writes, whose errors would then go unnoticed.
 */
export function watchDescriptors(world: World, fs: FileSystem, process: WatchedProcess): void {
  const open = fs.open.bind(fs);
  const closedDirty = new WeakSet<object>();
  let openCount = 0;
  fs.open = async (path, mode) => {
    const handle = await open(path, mode);
    if (mode === 'read' || !/^\/data\/logs\/.*\.log$/.test(path)) return handle;
    if (++openCount > process.maxOpenFiles + reserve)
      world.fail('descriptors', `rule descriptor-budget: ${openCount} segment files are open`);
    const file = process.disk.file(path);
    return trackWrites(handle, {
      onUse() {
        if (closedDirty.has(file))
          world.fail(
            'descriptors',
            `rule descriptor-budget: ${path} was closed with unflushed writes`,
          );
      },
      onClose(isDirty) {
        openCount--;
        if (isDirty && process.isServing()) closedDirty.add(file);
      },
    });
  };
}

function trackWrites(
  handle: FileHandle,
  hooks: { onUse(): void; onClose(isDirty: boolean): void },
): FileHandle {
  let [writes, flushed] = [0, 0];
  const onWritten = (bytes: number): number => {
    hooks.onUse();
    if (bytes > 0) writes++;
    return bytes;
  };
  return {
    read: (target, position) => handle.read(target, position),
    tryReadInline: (target, position) => handle.tryReadInline?.(target, position) ?? 0,
    write: (buffers, position) => handle.write(buffers, position).then(onWritten),
    tryWriteInline: (buffers, position) =>
      onWritten(handle.tryWriteInline?.(buffers, position) ?? 0),
    truncate: (bytes) => handle.truncate(bytes),
    size: () => handle.size(),
    async sync() {
      const upTo = writes;
      await handle.sync();
      flushed = Math.max(flushed, upTo);
    },
    async close() {
      await handle.close();
      hooks.onClose(flushed < writes);
    },
  };
}
