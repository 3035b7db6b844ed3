/** Row F29 of the bad-input table: one event ends the wait of many callers, and each answer takes long. */
import { expect, it, onTestFinished } from 'vitest';
import { registerFetch } from '../../../broker/api/fetch-service.ts';
import type { HostedPartitions } from '../../../broker/api/hosted.ts';
import { registerMetadata } from '../../../broker/api/metadata-service.ts';
import { TrafficStats } from '../../../broker/observability/metrics/traffic.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import { offset, revision } from '../../../proto/model/offset.ts';
import type { RpcChannel } from '../../../proto/runtime/rpc.ts';
import { after, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { GrpcFixture } from '../../proto/rpc/grpc/grpc-fixture.ts';
import { SlowWork } from '../../proto/rpc/grpc/slow-work.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { filled } from './fetch-node.ts';
import { KnownMetadata } from './known-metadata.ts';

const callers = 20;
const patient = { timeout: 20_000 };
const deadline = { deadlineMs: 100_000 };
const unheard = { onMessage() {}, onClose() {} };

async function herdOf(bed: GrpcFixture): Promise<RpcChannel[]> {
  onTestFinished(() => bed.close());
  await bed.start();
  return Array.from({ length: callers }, () => bed.channel());
}

async function metadataNode() {
  const work = new SlowWork();
  const bed = new GrpcFixture({ clock: work.clock });
  const source = new KnownMetadata();
  // Each answer names it.
  Object.defineProperty(source, 'activeController', { get: () => work.do() });
  const seen = { waiting: 0 };
  const watch = source.watch.bind(source);
  source.watch = (callback) => {
    seen.waiting++;
    const stop = watch(callback);
    return () => {
      seen.waiting--;
      stop();
    };
  };
  const services = { authorizer: allowAllAuthorizer, clock: work.clock };
  registerMetadata(bed.server, { ...services, source, controller: undefined as never });
  const next = after(source.image, topicWith(state([1, 2])));
  return { work, seen, next, change: () => source.take(next), herd: await herdOf(bed) };
}

async function fetchNode() {
  const work = new SlowWork();
  const bed = new GrpcFixture({ clock: work.clock });
  const { driver, produce, commit } = await startLeader();
  const { topicId, partition } = driver;
  const topic = { topicId, name: 'orders', batchBytesMax: 2 ** 20 };
  const seen = { waiting: 0 };
  const partitions: HostedPartitions = {
    find: () => {
      seen.waiting++;
      return { kind: 'hosted', topic, replica: driver };
    },
    leaderFacts: () => ({}),
  };
  const traffic = new TrafficStats();
  traffic.recordFetch = () => work.do();
  const services = { authorizer: allowAllAuthorizer, clock: work.clock, traffic };
  registerFetch(bed.server, { ...services, partitions, proof: undefined as never });
  const write = async (): Promise<void> => {
    await expect.poll(() => seen.waiting, patient).toBe(callers);
    await produce();
    await commit();
  };
  const reads = [{ topicId, topic: '', partition, offset: offset(0), maxBytes: 0 }];
  return { work, reads, write, herd: await herdOf(bed) };
}

it('who wait for one revision are answered in turns', async () => {
  const { work, seen, next, change, herd } = await metadataNode();
  const request = { topics: [], minRevision: next.revision, linearizable: false };
  const answers = herd.map((one) => one.unary(metadataService.getMetadata, request, deadline));
  await expect.poll(() => seen.waiting, patient).toBe(callers);
  change();
  for (const answer of await Promise.all(answers)) expect(answer.topics).toHaveLength(1);
  expect(work.maxPerTick).toBeLessThanOrEqual(2);
});

it('who give up while they wait for a revision are not kept', async () => {
  const { seen, next, herd } = await metadataNode();
  const request = { topics: [], minRevision: next.revision, linearizable: false };
  const giveUp = new AbortController();
  const options = { ...deadline, signal: giveUp.signal };
  const answers = herd.map((one) => one.unary(metadataService.getMetadata, request, options));
  await expect.poll(() => seen.waiting, patient).toBe(callers);
  giveUp.abort();
  await Promise.allSettled(answers);
  await expect.poll(() => seen.waiting, patient).toBe(0);
});

it('who give up while they wait for their turn cost no answer', async () => {
  const { work, seen, next, change, herd } = await metadataNode();
  const request = { topics: [], minRevision: next.revision, linearizable: false };
  const ask = async (options = {}) =>
    herd[0]?.unary(metadataService.getMetadata, request, { ...deadline, ...options });
  const giveUp = new AbortController();
  const answers = herd.map(() => ask({ signal: giveUp.signal }));
  await expect.poll(() => seen.waiting, patient).toBe(callers);
  change();
  await Promise.race(answers);
  giveUp.abort();
  // Behind the others in the line of their connection.
  await ask();
  expect(work.count).toBeLessThan(callers);
});

it('who watch the metadata are told of a change in turns', async () => {
  const { work, change, herd } = await metadataNode();
  const request = { revision: revision(0), topics: [], takesParts: false };
  for (const one of herd) one.stream(metadataService.watchMetadata, unheard).send(request);
  await expect.poll(() => work.count, patient).toBe(callers);
  change();
  await expect.poll(() => work.count, patient).toBe(2 * callers);
  expect(work.maxPerTick).toBeLessThanOrEqual(2);
});

it('fetches that one write wakes are answered in turns', async () => {
  const { work, reads, write, herd } = await fetchNode();
  const request = { partitions: reads, maxWaitMs: 60_000, minBytes: 1, maxBytes: 0 };
  const answers = herd.map((one) =>
    one.unary(fetchService.fetch, { ...request, level: 'leader' }, deadline),
  );
  await write();
  for (const answer of await Promise.all(answers)) expect(filled(answer)).toHaveLength(1);
  expect(work.maxPerTick).toBeLessThanOrEqual(2);
});

it('streams that one write wakes are served in turns', async () => {
  const { work, reads, write, herd } = await fetchNode();
  const request = { start: reads, stop: [], creditBytes: 1e6, maxMessageBytes: 0 };
  for (const one of herd)
    one.stream(fetchService.fetchStream, unheard).send({ ...request, level: 'leader' });
  await write();
  await expect.poll(() => work.count, patient).toBe(callers);
  expect(work.maxPerTick).toBeLessThanOrEqual(2);
});
