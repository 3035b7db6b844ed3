import { describe, expect, it } from 'vitest';
import { encodeLogKeyAt } from '../../../../broker/storage/log-key.ts';
import { keyOf, type LogWorld } from '../log-world.ts';
import { fillLogs, firstBatchOf, runSpillingProducers } from './spilling-producers.ts';

const maxProducerBytes = 16_384;
const isKnown = (world: LogWorld, partition: number, producerId: number) =>
  world.log(partition).producers.check(firstBatchOf(producerId))?.kind;

describe('ProducerMemory', () => {
  it('stays near its budget with ten times as much state, and forgets no producer', async () => {
    const { world, peakBytes } = await fillLogs({ maxProducerBytes }, 20, 200);
    expect(peakBytes).toBeGreaterThan(maxProducerBytes / 2);
    expect(peakBytes).toBeLessThan(2 * maxProducerBytes);
    for (let partition = 0; partition < 20; partition++) {
      await world.settle(1);
      for (let id = 0; id < 200; id++) expect(isKnown(world, partition, id)).toBe('duplicate');
    }
    await world.settle(20_000);
    expect(world.directory.producerBytes).toBe(0);
  });

  it('puts off further reads of snapshots until the next tick', async () => {
    const { world } = await fillLogs({ maxProducerBytes }, 4, 200);
    await world.stop();
    await world.start();
    const verdicts = () => [0, 1, 2, 3].map((partition) => isKnown(world, partition, 0));
    expect(verdicts()).toEqual(['duplicate', undefined, undefined, undefined]);
    await world.settle();
    expect(verdicts()).toContain(undefined);
    expect(verdicts()).toContain('duplicate');
  });

  it('holds back a log whose producers outgrow its snapshots', async () => {
    const { world, append } = await fillLogs({ maxProducerBytes }, 2, 0);
    let accepted = 0;
    while (accepted < 1_000 && append(0, accepted)) accepted++;
    expect(accepted).toBeLessThan(400);
    expect(append(1, 0)).toBe(true);
    await world.settle(100);
    expect(append(0, accepted)).toBe(true);
  });

  it('stops the node if a released snapshot is corrupt, and replays the log after a restart', async () => {
    const { world } = await fillLogs({ maxProducerBytes }, 4, 200);
    await world.run(world.log(0).checkpoints.flush());
    for (const partition of [1, 2, 3]) {
      await world.settle(1);
      isKnown(world, partition, 0);
    }
    await world.settle(1);
    const key = encodeLogKeyAt(keyOf(0), 200);
    await world.meta?.commit([{ table: 'log-producers', key, value: Buffer.from('damaged') }]);
    expect(() => isKnown(world, 0, 0)).toThrow(/producer state of log .* is corrupt; restart/);
    expect(world.fatal).toMatchObject({ code: 'STORAGE_ERROR' });
    await world.crash();
    await world.settle();
    expect(isKnown(world, 0, 0)).toBe('duplicate');
  });

  it.each([1, 2, 3, 4, 5, 6])(
    'gives the verdicts of unlimited memory through truncations and crashes, seed %i',
    { tags: 'slow' },
    runSpillingProducers,
  );
});
