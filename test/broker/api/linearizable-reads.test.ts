/** Every way to read a partition asks for the proof that its leader still leads. */
import { expect, it } from 'vitest';
import { registerFetch } from '../../../broker/api/fetch-service.ts';
import type { HostedPartitions } from '../../../broker/api/hosted.ts';
import { LeadershipProof } from '../../../broker/api/leadership-proof.ts';
import { TrafficStats } from '../../../broker/observability/metrics/traffic.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import type { Failure } from '../../../proto/generated/highwater/v1/common.ts';
import {
  type FetchResponse,
  fetchService,
  type ReadLevel,
} from '../../../proto/generated/highwater/v1/fetch.ts';
import { record } from '../../../proto/metadata/records.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { after, state } from '../../proto/metadata/metadata-builders.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { topic } from '../storage/log-world.ts';
import { KnownMetadata } from './known-metadata.ts';

const place = { topicId: topic, topic: '', partition: partitionNumber(0) };
const read = { ...place, offset: offset(0), maxBytes: 0, tag: 0 };

/** Node 1 has one record and leads, as far as its replica has heard; node 2 has taken over. */
async function deposedLeader() {
  const { driver, commit } = await startLeader();
  await commit();
  const bed = new MemoryRpcFixture();
  const known = new KnownMetadata();
  const partitions = [state([2, 1], { leaderEpoch: leaderEpoch(2) })];
  const made = { topicId: topic, name: 'orders', isInternal: false, config: new Map(), partitions };
  known.take(after(known.image, record('topicCreated', made)));
  const proof = new LeadershipProof({
    nodeId: nodeId(1),
    source: known,
    clock: bed.serverClock,
    committed: () => Promise.resolve(known.image.revision),
  });
  const hosted: HostedPartitions = {
    find: () => ({
      kind: 'hosted',
      topic: { topicId: topic, name: 'orders', batchBytesMax: 2 ** 20 },
      replica: driver,
    }),
    leaderFacts: () => ({ leader: '2' }),
  };
  const services = {
    authorizer: allowAllAuthorizer,
    clock: bed.serverClock,
    traffic: new TrafficStats(),
  };
  registerFetch(bed.server, { ...services, partitions: hosted, proof });
  return { bed, channel: await bed.start() };
}

type Deposed = Awaited<ReturnType<typeof deposedLeader>>;

const ways: Record<string, (asked: Deposed, level: ReadLevel) => Promise<Failure | undefined>> = {
  async fetch({ bed, channel }, level) {
    const bounds = { maxWaitMs: 0, minBytes: 1, maxBytes: 0 };
    const request = { partitions: [read], ...bounds, level };
    const answer = channel.unary(fetchService.fetch, request, { deadlineMs: 1_000 });
    return (await bed.settled(answer)).partitions[0]?.failure;
  },
  async 'fetch stream'({ bed, channel }, level) {
    const answers: FetchResponse[] = [];
    const onMessage = (response: FetchResponse): void => void answers.push(response);
    const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
    stream.send({ creditBytes: 1_000, level, maxMessageBytes: 0, start: [read], stop: [] });
    await bed.time.advance(100);
    expect(answers).not.toEqual([]);
    return answers[0]?.partitions[0]?.failure;
  },
  async 'question for the end'({ bed, channel }, level) {
    const query = { ...place, at: { kind: 'latest', value: true } as const };
    const request = { partitions: [query], level };
    const answer = channel.unary(fetchService.listOffsets, request, { deadlineMs: 1_000 });
    return (await bed.settled(answer)).partitions[0]?.failure;
  },
};

it.each(Object.entries(ways))(
  'a linearizable %s is refused by a deposed leader that has not heard',
  async (_, ask) => {
    const deposed = await deposedLeader();
    expect(await ask(deposed, 'leader')).toBeUndefined();
    const refusal = await ask(deposed, 'linearizable');
    expect([refusal?.code, refusal?.facts.get('leader')]).toEqual(['NOT_LEADER', '2']);
  },
);
