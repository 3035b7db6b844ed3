import { closeSync, openSync, statSync, truncateSync, writeSync } from 'node:fs';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { lmdbKeyValueOpener } from '../../../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { putOf } from '../key-value.conformance.ts';
import { scratch } from './scratch.ts';

let place: Awaited<ReturnType<typeof scratch>>;
let path: string;
beforeEach(async () => {
  place = await scratch();
  path = `${place.root}/data.mdb`;
  const store = await open();
  for (let n = 0; n < 20; n++) await store.commit([putOf(`key ${n}`, 'x'.repeat(2_000))]);
  await store.close();
});
afterEach(() => place.dispose());

function open() {
  const opener = lmdbKeyValueOpener({ clock: nodeClock });
  return opener.open(place.root, { durability: 'synced', tables: ['state'] });
}

/** What the newest state has there is a page of records. */
function writeOver(position: number): void {
  const descriptor = openSync(path, 'r+');
  writeSync(descriptor, Buffer.alloc(64, 'x'), 0, 64, position);
  closeSync(descriptor);
}

it('a store that was closed in order opens again', async () => {
  await (await open()).close();
});

it.each([
  ['cut short', () => truncateSync(path, 10_000)],
  ['written over', () => writeOver(0)],
  ['written over in its middle', () => writeOver(Math.floor(statSync(path).size / 8192) * 4096)],
])('a file that was %s is refused by name, and does not end the process', async (_, damage) => {
  damage();
  await expect(open()).rejects.toThrow(`${path} was cut short or written over`);
});
