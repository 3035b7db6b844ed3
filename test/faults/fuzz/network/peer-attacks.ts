/** Attacks on the peer port: invalid handshakes, frames and controller requests. */
import { encodeFrameHead, encodeOpen, frameType } from '../../../../proto/link/frame.ts';
import { encodeHello } from '../../../../proto/link/hello.ts';
import { controlMethods } from '../../../../proto/link/methods.ts';
import { encodeEnvelope, envelopeKind } from '../../../../proto/link/request-envelope.ts';
import { featureLevels } from '../../../../proto/model/cluster/feature-levels.ts';
import { clusterId, incarnationId, nodeId, storageId } from '../../../../proto/model/ids.ts';
import { linkStreamKinds } from '../../../../proto/runtime/link.ts';
import { mutate } from '../mutate.ts';
import { type FuzzRandom, oneOf, randomBytes, several } from '../random.ts';
import { sampleMessage, schemaFiles, typesOf } from '../targets/sample-messages.ts';
import { sendRaw, type TargetNode } from './attack.ts';

const types = schemaFiles.filter((file) => file.includes('peer')).flatMap(typesOf);
const otherCluster = clusterId('ffffffff-0000-4000-8000-000000000001');

/** Sends handshakes that are mutated, repeated or for another cluster. */
export async function hellos(target: TargetNode, random: FuzzRandom): Promise<void> {
  const isOther = random.below(2) === 0;
  const hello = buildHello({ ...target, ...(isOther ? { clusterId: otherCluster } : {}) }, random);
  await sendRaw(target.peerPort, [
    random.below(4) === 0 ? hello : mutate(hello, random),
    ...several(random.below(3), () => hello),
  ]);
}

/** Completes a handshake, opens streams of random kinds and sends mutated frames on them. */
export async function frames(target: TargetNode, random: FuzzRandom): Promise<void> {
  const streams = 1 + random.below(6);
  const opens = several(streams, () => oneOf(random, linkStreamKinds)).map((kind, index) =>
    encodeOpen(index + 1, kind),
  );
  const more = several(random.below(60), () => {
    const stream = 1 + random.below(streams);
    const bytes = dataFrame(stream, random);
    return random.below(12) === 0 ? mutate(bytes, random) : bytes;
  });
  await sendRaw(target.peerPort, [buildHello(target, random), ...opens, ...more]);
}

const requestTypes: Readonly<Record<keyof typeof controlMethods, string>> = {
  register: 'RegisterBrokerRequest',
  heartbeat: 'HeartbeatRequest',
  alterPartitions: 'AlterPartitionsRequest',
  electionReports: 'ElectionReportsRequest',
  forward: 'ForwardRequest',
  readEvents: 'ReadEventsRequest',
  discover: 'DiscoverRequest',
  readCommitted: 'ReadCommittedRequest',
  readCallers: 'ReadCallersRequest',
  reportFork: 'ReportForkRequest',
  allocateProducerIds: 'AllocateProducerIdsRequest',
  reportHangingTransaction: 'ReportHangingTransactionRequest',
  reportDroppedRecords: 'ReportDroppedRecordsRequest',
  reportLostState: 'ReportLostStateRequest',
};

/** Sends well-formed random controller requests, as an unknown node or impersonating the target. */
export async function calls(target: TargetNode, random: FuzzRandom): Promise<void> {
  const senderId = unknownNodeId(random);
  const names = Object.keys(requestTypes) as (keyof typeof requestTypes)[];
  const requests = several(1 + random.below(20), () => oneOf(random, names)).map((name, callId) => {
    const sample = sampleMessage(`highwater.peer.v1.${requestTypes[name]}`, random);
    // Overrides the node ID, which is always field 1. In protobuf, the last value wins.
    const message = Buffer.concat([
      sample,
      Buffer.of(0x08, oneOf(random, [senderId, target.nodeId])),
    ]);
    const { number: method } = controlMethods[name];
    const envelope = { kind: envelopeKind.call, method, callId, timeoutMs: 1_000 };
    return encodeFrameHead(frameType.data, 1, encodeEnvelope(envelope, message), 0);
  });
  await sendRaw(target.peerPort, [
    buildHello(target, random, senderId),
    encodeOpen(1, 'control'),
    ...requests,
  ]);
}

function unknownNodeId(random: FuzzRandom): number {
  return 60 + random.below(10);
}

function dataFrame(stream: number, random: FuzzRandom): Buffer {
  const message = mutate(sampleMessage(oneOf(random, types), random), random);
  const kinds = Object.values(envelopeKind);
  const envelope = {
    kind: oneOf(random, kinds),
    method: random.below(40),
    callId: random.below(100),
    timeoutMs: random.below(10_000),
  };
  const header = random.below(2) === 0 ? encodeEnvelope(envelope, message) : message;
  const payload = random.below(3) === 0 ? randomBytes(random, 500) : Buffer.alloc(0);
  const head = encodeFrameHead(frameType.data, stream, header, payload.length);
  return Buffer.concat([head, payload]);
}

function buildHello(
  target: Pick<TargetNode, 'clusterId' | 'nodeId'>,
  random: FuzzRandom,
  senderId = unknownNodeId(random),
): Buffer {
  const uuid = (): string =>
    `00000000-0000-4000-8000-${random
      .below(2 ** 32)
      .toString(16)
      .padStart(12, '0')}`;
  return encodeHello({
    identity: {
      clusterId: target.clusterId,
      storageId: storageId(uuid()),
      incarnationId: incarnationId(uuid()),
      nodeId: nodeId(senderId),
      ...featureLevels,
    },
    recipient: nodeId(target.nodeId),
    streamCreditBytes: oneOf(random, [0, 65_536, 2 ** 32 - 1]),
  });
}
