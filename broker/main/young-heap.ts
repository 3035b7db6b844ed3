/**
 * The young heap is to be two halves of 16 MiB, collected at about 32 MiB of buffers. V8 saw to both up to Node 22.
 * Since then it lets that heap grow to four times the size, and waits for so many buffers that it marks the whole
 * heap first: once for every 50 MB of batches. No flag that could be set in a running process undoes that in all versions.
 */
import v8 from 'node:v8';
import { runInNewContext } from 'node:vm';
import { type CollectionWatch, watchCollections } from './collection-watch.ts';

const MiB = 1024 * 1024;
const youngMiB = 16;
/** Beyond those that outlived the last collection, and with room for what comes between two looks. */
const newBytesMax = 20 * MiB;
/** Between two looks at the buffers, while they grow and at the most. */
const lookMs = { min: 10, max: 640 } as const;

/** For as long as the process runs. Called once. */
export function keepYoungHeap(): void {
  if (Number.parseInt(process.versions.v8, 10) < 13) return growBy(youngMiB);
  const fit = (): void => growBy(Math.max(1, Math.round((youngMiB * MiB) / youngBytes())));
  fit();
  collectByBuffers(watchCollections(fit));
}

/** In one step: in a small young heap the messages around the batches cause collections. */
function growBy(factor: number): void {
  v8.setFlagsFromString(`--semi-space-growth-factor=${factor}`);
}

function collectByBuffers(watch: CollectionWatch): void {
  v8.setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as NodeJS.GCFunction;
  let seen = bufferBytes();
  let least = seen;
  const collectYoung = (): void => {
    // It would end a mark that is made step by step in one long pause. And V8 may have collected since the look.
    if (watch.isMarking() || bufferBytes() < seen) return;
    collect({ type: 'minor' });
    least = seen = bufferBytes();
  };
  const look = (afterMs: number): void => {
    const bytes = bufferBytes();
    // V8 has collected by itself: what is left is not to meet another collection soon.
    if (bytes < seen) least = bytes;
    if (bytes - least >= newBytesMax) setImmediate(collectYoung);
    const nextMs = Math.abs(bytes - seen) >= MiB ? lookMs.min : Math.min(2 * afterMs, lookMs.max);
    seen = bytes;
    setTimeout(look, nextMs, nextMs).unref();
  };
  look(lookMs.min);
}

function bufferBytes(): number {
  return v8.getHeapStatistics().external_memory;
}

/** What the young heap takes between two collections. */
function youngBytes(): number {
  const young = v8.getHeapSpaceStatistics().find((space) => space.space_name === 'new_space');
  return Math.max(MiB, (young?.space_used_size ?? 0) + (young?.space_available_size ?? 0));
}
