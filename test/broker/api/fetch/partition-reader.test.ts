import { describe, expect, it } from 'vitest';
import { scanBatches } from '../../../../client/reader/fetch-buffer.ts';
import {
  type FetchResponse,
  fetchService,
  type PartitionRead,
  type ReadLevel,
} from '../../../../proto/generated/highwater/v1/fetch.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../../proto/model/offset.ts';
import { metadata, nodes } from '../../replication/core/builders.ts';
import { startLeader } from '../../replication/support/leader-fixture.ts';
import { startReplica } from '../../replication/support/replica-fixture.ts';
import { scriptedLeader } from '../../replication/support/scripted-leader.ts';
import { batch } from '../../storage/batches.ts';
import { createReader, read, serveFetch, stepLimits, topicIdAt } from './fetch-fixture.ts';

/** A leader whose committed batches end at offsets 1, 4 and 5. */
async function servePartition() {
  const leader = await startLeader(
    {},
    scriptedLeader(() => {}),
  );
  await leader.produce(3);
  await leader.produce();
  await leader.commit();
  const { channel, settle } = await serveFetch([leader]);
  const target = { ...read, topicId: topicIdAt(0) };
  const fetch = async (overrides: Partial<PartitionRead>, level: ReadLevel) => {
    const request = {
      maxWaitMs: 100,
      minBytes: 1,
      maxBytes: 0,
      level,
      partitions: [{ ...target, ...overrides }],
    };
    const reply = channel.unary(fetchService.fetch, request, { timeoutMs: 1_000 });
    await settle(200);
    return (await reply).partitions[0];
  };
  return { ...leader, channel, settle, target, fetch };
}

const ahead = { token: { offset: offset(6), leaderEpoch: leaderEpoch(1) } };

describe('PartitionReader', () => {
  it.each<[string, Partial<PartitionRead>, ReadLevel, object]>([
    [
      'stops after the batch that contains the end offset',
      { endOffset: offset(2) },
      'any',
      { nextOffset: 4, caughtUp: true },
    ],
    [
      'returns an empty, caught-up result at the log end',
      { offset: offset(5) },
      'any',
      { batchBytes: 0, caughtUp: true },
    ],
    [
      'fails with OFFSET_OUT_OF_RANGE beyond the log end',
      { offset: offset(6) },
      'any',
      { failure: { code: 'OFFSET_OUT_OF_RANGE' } },
    ],
    [
      'fails with NOT_CAUGHT_UP when the session token is ahead of the replica',
      ahead,
      'unspecified',
      { batchBytes: 0, failure: { code: 'NOT_CAUGHT_UP' } },
    ],
    ['ignores the session token at level "any"', ahead, 'any', { nextOffset: 5 }],
  ])('%s', async (_, overrides, level, results) => {
    expect(await (await servePartition()).fetch(overrides, level)).toMatchObject(results);
  });

  it('serves fetches and offsets on a follower unless the level requires the leader', async () => {
    const { driver, fetch, channel, settle, target } = await servePartition();
    const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
    driver.step({ kind: 'metadata', metadata: metadata({ leader: nodeId(3), ...next }) });
    const codesAt = async (level: ReadLevel) => {
      const listed = channel.unary(
        fetchService.listOffsets,
        { level, partitions: [{ ...target, at: undefined }] },
        { timeoutMs: 1_000 },
      );
      await settle();
      return [await fetch({}, level), ...(await listed).partitions].map(
        (part) => part?.failure?.code,
      );
    };
    expect(await codesAt('session')).toEqual([undefined, undefined]);
    expect(await codesAt('leader')).toEqual(['NOT_LEADER', 'NOT_LEADER']);
    expect(await codesAt('linearizable')).toEqual(['NOT_LEADER', 'NOT_LEADER']);
  });

  it('streams new batches after reporting once that the reader has caught up', async () => {
    const { channel, settle, target, produce, commit } = await servePartition();
    const results: [number, boolean][] = [];
    const stream = channel.stream(fetchService.fetchStream, {
      onMessage: ({ partitions }) => {
        for (const { nextOffset, caughtUp } of partitions) results.push([nextOffset, caughtUp]);
      },
      onClose() {},
    });
    const more = { start: [], stop: [], creditBytes: 1, level: 'any', maxMessageBytes: 0 } as const;
    stream.send({ ...more, start: [{ ...target, offset: offset(5) }] });
    await settle();
    await produce()
      .then(() => produce())
      .then(commit);
    await settle();
    expect(results).toEqual([
      [5, true],
      [6, false],
    ]);
    stream.send({ ...more, creditBytes: 1e6 });
    await settle();
    expect(results.slice(2)).toEqual([[7, true]]);
  });

  it('returns a position in an empty result from which the next fetch can continue', async () => {
    const { fetch, produce, commit } = await servePartition();
    const empty = await fetch({ offset: offset(5) }, 'session');
    await produce().then(commit);
    // Protobuf code in other languages turns an absent number into 0.
    const target = { offset: offset(5), offsetEpoch: empty?.nextEpoch ?? leaderEpoch(0) };
    const next = await fetch(target, 'session');
    expect([next?.failure?.code, next?.nextOffset]).toEqual([undefined, 6]);
  });

  it.each<[string, Partial<PartitionRead>, number | undefined]>([
    ['a partition hosted elsewhere', { topicId: topicIdAt(1), offsetEpoch: leaderEpoch(7) }, 7],
    [
      'a partition hosted elsewhere, requested without an epoch',
      { topicId: topicIdAt(1) },
      undefined,
    ],
    ['an offset beyond the high watermark', { offset: offset(6) }, undefined],
  ])('does not invent a leader epoch for %s', async (_, overrides, epoch) => {
    const { fetch } = await servePartition();
    const part = await fetch({ offset: offset(5), ...overrides }, 'session');
    expect(part?.nextEpoch).toBe(epoch);
  });
});

describe('PartitionReader after a truncation', () => {
  /**
   * A follower with three committed records. The next leader has only the first, plus two others.
   */
  async function divergingFollower() {
    const endpoint = scriptedLeader(({ slot, stream, logEnd, leaderEpoch: epoch }, send) => {
      const opened = { slot, stream, leaderEpoch: epoch };
      if (epoch === 2 && logEnd === 3) {
        const value = { epoch: leaderEpoch(1), endOffset: offset(1) };
        return send({ opened: [{ ...opened, result: { kind: 'diverging', value } }] });
      }
      const start = {
        epochStart: logEnd,
        from: logEnd,
        highWatermark: logEnd,
        logStart: offset(0),
      };
      send({ opened: [{ ...opened, result: { kind: 'start', value: start } }] });
      const added = [0, 1, 2].slice(logEnd);
      const bytes = Buffer.concat(added.map((baseOffset) => batch({ baseOffset, epoch })));
      const sent = {
        ...opened,
        baseOffset: logEnd,
        highWatermark: offset(3),
        bytes: bytes.length,
      };
      send({ batches: [sent] }, bytes);
    });
    const { world, driver } = await startReplica(2, endpoint, { tailCacheBytes: 0 });
    driver.step({ kind: 'metadata', metadata: metadata({}) });
    await world.settle(20_000);
    const truncate = async (): Promise<void> => {
      const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
      const unclean = { ...next, uncleanEpoch: leaderEpoch(2), isr: nodes(1) };
      driver.step({ kind: 'metadata', metadata: metadata(unclean) });
      await world.settle(20_000);
    };
    return { world, driver, cut: truncate };
  }

  it('fails with POSITION_LOST when its end offset was truncated, even if the log has regrown', async () => {
    const { driver, cut: truncate } = await divergingFollower();
    const reader = createReader(driver, { endOffset: offset(3), endEpoch: leaderEpoch(1) });
    expect(reader.step(stepLimits)).toMatchObject({ kind: 'reading' });
    await truncate();
    const part = { failure: { code: 'POSITION_LOST' } };
    expect(reader.step(stepLimits)).toMatchObject({ kind: 'failed', data: part });
  });

  it('discards batches that it prefetched before the truncation', async () => {
    const { world, driver, cut: truncate } = await divergingFollower();
    const reader = createReader(driver);
    const fromDisk = async (): Promise<void> => {
      const step = reader.step(stepLimits);
      if (step.kind !== 'reading') throw new Error(step.kind);
      await world.run(step.done);
    };
    await fromDisk();
    await truncate();
    await fromDisk();
    const step = reader.step(stepLimits);
    const buffers = step.kind === 'batches' ? step.read.buffers : [];
    const epochs = scanBatches(Buffer.concat(buffers)).map((header) => header.leaderEpoch);
    expect(epochs).toEqual([1, 2, 2]);
  });
});

describe('PartitionReader waiting on a follower', () => {
  it('fails with POSITION_LOST when an idle new leader lacks the last record the client saw', async () => {
    // Both leaders have one record, from the first epoch.
    const endpoint = scriptedLeader(({ slot, stream, logEnd, leaderEpoch: epoch }, send) => {
      const opened = { slot, stream, leaderEpoch: epoch };
      const start = {
        epochStart: logEnd,
        from: logEnd,
        highWatermark: logEnd,
        logStart: offset(0),
      };
      send({ opened: [{ ...opened, result: { kind: 'start', value: start } }] });
      if (logEnd > 0) return;
      const bytes = batch({ baseOffset: 0, epoch });
      const sent = {
        ...opened,
        baseOffset: logEnd,
        highWatermark: offset(1),
        bytes: bytes.length,
      };
      send({ batches: [sent] }, bytes);
    });
    const follower = await startReplica(2, endpoint);
    const { channel, settle } = await serveFetch([follower]);
    follower.driver.step({ kind: 'metadata', metadata: metadata({}) });
    await follower.world.settle(20_000);
    const parts: FetchResponse['partitions'][number][] = [];
    const onMessage = (one: FetchResponse): void => void parts.push(...one.partitions);
    const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
    const token = { offset: offset(2), leaderEpoch: leaderEpoch(1) };
    const start = [{ ...read, topicId: topicIdAt(0), token }];
    stream.send({ creditBytes: 1e6, level: 'session', maxMessageBytes: 0, start, stop: [] });
    await settle();
    expect(parts).toEqual([]);
    const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
    follower.driver.step({ kind: 'metadata', metadata: metadata(next) });
    // The reader is evaluated once before the new leader has responded.
    await settle();
    await follower.world.settle(20_000);
    await settle();
    expect(parts.map(({ failure }) => failure?.code)).toEqual(['POSITION_LOST']);
  });
});
