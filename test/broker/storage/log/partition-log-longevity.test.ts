import { describe, expect, it } from 'vitest';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { batch } from '../batches.ts';
import { keyOf, LogWorld } from '../log-world.ts';

describe('a long-lived PartitionLog', () => {
  it.each([
    { flush: 'os', logs: 1 },
    { flush: 'ack', logs: 24 },
  ] as const)(
    'keeps few files open when it rolls many small segments (flush=$flush, $logs logs)',
    { tags: 'slow' },
    async ({ flush, logs }) => {
      const world = new LogWorld();
      world.config = { ...world.config, flush, segmentMs: 1_000 };
      world.limits = { maxIdleHandles: 0 };
      await world.start();
      const keys = Array.from({ length: logs }, (_, at) => keyOf(at));
      await world.run(world.directory.create(keys));
      const openFiles = () => world.disk.countOf('open') - world.disk.countOf('close');
      for (let at = 0; at < 60; at++) {
        await world.appendToEach(keys, at);
        await world.settle(1_000);
      }
      expect((await world.run(world.files())).length).toBe(60);
      expect(openFiles() / logs).toBeLessThan(25);
      await world.crash();
      expect(keys.map(({ partition }) => world.log(partition).logEndOffset)).toEqual(
        keys.map(() => 60),
      );
    },
  );

  it.each([2 ** 31, 2 ** 32, 2 ** 52])(
    'supports recovery, reads, truncation and deletion across offset %d',
    async (edge) => {
      const world = new LogWorld();
      world.config = { ...world.config, segmentBytes: 300 };
      await world.start();
      const keys = Array.from({ length: 24 }, (_, at) => keyOf(at));
      const epoch = leaderEpoch(2 ** 31 - 1);
      const sent = (at: number) =>
        batch({ baseOffset: edge + at, epoch, timestamp: 100 + at, payload: 20 });
      const logs = await world.run(world.directory.create(keys, offset(edge - 8)));
      for (let at = -8; at < 8; at++) {
        for (const log of logs) log.append([sent(at)]);
        await world.settle();
      }
      expect(world.usesJournal).toBe(true);
      world.powerLoss(new SeededRandom(1), 'drop');
      await world.start();
      const log = world.log();
      const request = { from: offset(edge), maxBytes: 1, upTo: offset(edge + 1) };
      const { buffers } = await world.run(Promise.resolve(log.read(request)));
      expect(Buffer.concat(buffers)).toEqual(sent(0));
      expect(await world.run(log.findTimestamp(103))).toMatchObject({ baseOffset: edge + 3 });
      await world.run(log.truncation.truncateTo(offset(edge + 5), { keepCopy: false }));
      log.setHighWatermark(log.logEndOffset);
      await world.run(log.retention.deleteRecords(offset(edge + 2)));
      await world.crash();
      const { logStartOffset, logEndOffset, epochs } = world.log();
      expect([logStartOffset, logEndOffset, epochs.at(-1)?.epoch]).toEqual([
        edge + 2,
        edge + 5,
        epoch,
      ]);
      expect(world.directory.damagedLogs()).toEqual([]);
    },
  );
});
