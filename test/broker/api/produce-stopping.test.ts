/** The orderly end of a stream of writes says that what has no answer was not taken. */
import { expect, it } from 'vitest';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { batch } from '../storage/batches.ts';
import { produceBed } from './produce-bed.ts';

it('a server that stops answers the writes that it has taken, then ends the stream and takes no more', async () => {
  const { driver, world, commit } = await startLeader();
  const bed = produceBed(driver);
  const heard: unknown[] = [];
  const stream = (await bed.start()).stream(produceService.produceStream, {
    onMessage: ({ partitions }) => heard.push(partitions[0]?.outcome?.kind),
    onClose: (error) => heard.push(error?.code ?? 'end'),
  });
  const write = (requestId: number, bytes: Buffer): void => {
    const place = { topicId: driver.topicId, topic: '', partition: driver.partition };
    const partitions = [{ ...place, records: [], batchBytes: bytes.length }];
    stream.send({ requestId, acks: 'all', timeoutMs: 0, batches: [bytes], partitions });
  };
  write(1, batch({ baseOffset: 0 }));
  await bed.time.advance(10);
  await world.settle();
  const stopped = bed.server.stop(1_000);
  await bed.time.advance(10);
  expect(heard).toEqual([]);

  write(2, batch({ baseOffset: 0 }));
  await commit();
  await bed.settled(stopped);
  await bed.time.advance(10);
  expect(heard).toEqual(['receipt', 'end']);
  expect(driver.log.endOffset).toBe(2);
});
