import { expect, it } from 'vitest';
import { type FetchResponse, fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { metadata } from '../replication/core/builders.ts';
import { startReplica } from '../replication/support/replica-fixture.ts';
import { scriptedLeader } from '../replication/support/scripted-leader.ts';
import { batch } from '../storage/batches.ts';
import { nameOf, nodeOf, read } from './fetch-node.ts';

it('who waits at a follower for what the next leader lacks is told, though nothing more is written', async () => {
  // Each leader has one record, of the first epoch.
  const endpoint = scriptedLeader(({ slot, stream, logEnd, leaderEpoch: epoch }, send) => {
    const opened = { slot, stream, leaderEpoch: epoch };
    const start = { epochStart: logEnd, from: logEnd, highWatermark: logEnd };
    send({ opened: [{ ...opened, answer: { kind: 'start', value: start } }] });
    if (logEnd > 0) return;
    const bytes = batch({ baseOffset: 0, epoch });
    const sent = { ...opened, baseOffset: logEnd, highWatermark: offset(1), bytes: bytes.length };
    send({ batches: [sent] }, bytes);
  });
  const follower = await startReplica(2, endpoint);
  const { channel, settle } = await nodeOf([follower]);
  follower.driver.step({ kind: 'metadata', metadata: metadata({}) });
  await follower.world.settle(20_000);
  const parts: FetchResponse['partitions'][number][] = [];
  const onMessage = (one: FetchResponse): void => void parts.push(...one.partitions);
  const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
  const token = { offset: offset(2), leaderEpoch: leaderEpoch(1) };
  const start = [{ ...read, topicId: nameOf(0), token }];
  stream.send({ creditBytes: 1e6, level: 'session', maxMessageBytes: 0, start, stop: [] });
  await settle();
  expect(parts).toEqual([]);
  const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
  follower.driver.step({ kind: 'metadata', metadata: metadata(next) });
  // The reader is judged once before the new leader has answered.
  await settle();
  await follower.world.settle(20_000);
  await settle();
  expect(parts.map(({ failure }) => failure?.code)).toEqual(['POSITION_LOST']);
});
