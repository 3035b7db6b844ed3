import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Creates a temporary directory, which `dispose` removes. */
export async function scratch(): Promise<{ root: string; dispose: () => Promise<void> }> {
  const root = await mkdtemp(join(tmpdir(), 'highwater-ports-'));
  return { root, dispose: () => rm(root, { recursive: true, force: true, maxRetries: 5 }) };
}
