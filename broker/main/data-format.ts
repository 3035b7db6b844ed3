import { join } from 'node:path';
import { HighwaterError } from '../../proto/model/errors.ts';
import { checkDirectoryFormat } from '../storage/data-directory.ts';
import type { FileSystem } from '../storage/disk/file-system.ts';

/**
 * Throws UNSUPPORTED_VERSION if `root` holds data in another format: that of a node, of its shards, or
 * of a development cluster. Each node checks its own directory too, but by then the command or
 * another node may have written beside it.
 */
export async function checkDataFormat(fs: FileSystem, root: string): Promise<void> {
  if ((await fs.stat(root))?.isDirectory !== true) return;
  const names = await fs.list(root);
  const shards = names.includes('shards') ? await fs.list(join(root, 'shards')) : [];
  const nested = [...names, ...shards.map((name) => `shards/${name}`)].filter((name) =>
    /^(node-|shards\/)\d+$/.test(name),
  );
  for (const name of ['.', ...nested])
    await checkDirectoryFormat(fs, join(root, name), root).catch((caught: unknown) => {
      // A damaged directory fails only the node that opens it.
      if (HighwaterError.from(caught).code === 'UNSUPPORTED_VERSION') throw caught;
    });
}
