/**
 * A broker's incarnation begins: which epoch it gets, and whether its storage can be trusted.
 *
 * A replica is suspect when its storage may lack what it once had (rules 6.6, B3.10). The verdict is
 * committed in the same change as the registration that shows it, so no election comes between.
 */
import {
  type BrokerImage,
  type HostedPartition,
  type MetadataImage,
  partitionsOn,
} from '../../../proto/metadata/image.ts';
import { record } from '../../../proto/metadata/records.ts';
import { formatHostPort } from '../../../proto/model/host-port.ts';
import type {
  IncarnationId,
  NodeId,
  PartitionNumber,
  StorageId,
  TopicId,
} from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';
import { type BrokerEpoch, brokerEpoch } from '../../../proto/model/offset.ts';
import { decided, type EventDraft, type Outcome, type Refused, refused } from './decision.ts';
import { type LogTrust, releasePartitions } from './fencing.ts';
import { type ClusterRules, everyClusterRule } from './rules.ts';
import type { Presence } from './sessions.ts';

/** What a starting broker says about itself. */
export interface Registration {
  readonly nodeId: NodeId;
  readonly incarnationId: IncarnationId;
  readonly storageId: StorageId;
  /** The epoch that the directory holds; undefined: an empty one. */
  readonly lastBrokerEpoch?: BrokerEpoch | undefined;
  readonly storageStamp: number;
  /** The directory carries the marker of an orderly stop. */
  readonly cleanStop: boolean;
  /** The kernel was started anew since the last write: what was not flushed is gone. */
  readonly kernelChanged: boolean;
  readonly rack: string;
  readonly host: string;
  readonly port: number;
  readonly peerHost: string;
  readonly peerPort: number;
  readonly featureMin: number;
  readonly featureMax: number;
  readonly damaged: readonly { readonly topicId: TopicId; readonly partition: PartitionNumber }[];
}

/** The epoch of a registration that is only decided is the revision of its commit. */
export interface RegistrationAnswer {
  readonly brokerEpoch: BrokerEpoch | 'revision';
}

/** Decides a registration. `presence` is that of the incarnation that is registered. */
export function decideRegistration(
  image: MetadataImage,
  request: Registration,
  presence: Presence,
  rules: ClusterRules = everyClusterRule,
): Outcome<RegistrationAnswer> {
  const { nodeId, incarnationId } = request;
  const before = image.brokers.get(nodeId);
  if (before?.incarnationId === incarnationId) return decided({ brokerEpoch: before.brokerEpoch });
  const fault = requestFault(image, request) ?? duplicateFault(before, request, presence);
  if (fault !== undefined) return fault;

  const storage = before === undefined ? 'known' : judgeStorage(before, request);
  const trustOf = rules.suspectsAtOnce ? assessLogs(request, storage) : undefined;
  const { records, counts } = releasePartitions(
    partitionsOn(image, nodeId),
    nodeId,
    trustOf,
    rules,
  );
  const { rack, host, port, peerHost, peerPort, featureMin, featureMax, storageId } = request;
  records.push(
    record('brokerRegistered', {
      nodeId,
      brokerEpoch: brokerEpoch(0),
      incarnationId,
      storageId,
      ...knownStorage(before, request, storage),
      rack,
      host,
      port,
      peerHost,
      peerPort,
      featureMin,
      featureMax,
    }),
  );
  const event = {
    kind: 'broker-registered',
    subject: `broker ${nodeId}`,
    reason: before === undefined ? 'first registration' : `storage ${storage}`,
    evidence: { ...counts, damaged: request.damaged.length, cleanStop: String(request.cleanStop) },
  } as const;
  const lost = lostVoter(image, request, storage);
  return decided(
    { brokerEpoch: 'revision' },
    records,
    lost === undefined ? [event] : [event, lost],
  );
}

/**
 * An emptied disk has forgotten its votes (rule B4.9): one voter less, and all else looks well. So has an earlier
 * copy of the disk, and that one votes.
 */
function lostVoter(
  image: MetadataImage,
  { nodeId, storageId }: Registration,
  storage: StorageVerdict,
): EventDraft | undefined {
  const voter = image.voters.find((one) => one.nodeId === nodeId);
  if (voter === undefined || (voter.storageId === storageId && storage !== 'older'))
    return undefined;
  return {
    kind: 'voter-storage-lost',
    subject: `controller ${nodeId}`,
    reason:
      voter.storageId === storageId
        ? 'an earlier copy of its directory was put back: remove it from the voters, empty it, and add it again'
        : 'it votes no more until it is removed from the voters and added again',
    evidence: { votedWith: voter.storageId, storageId },
  };
}

/** `new`: another directory. `older`: an earlier image of the same one. */
type StorageVerdict = 'known' | 'new' | 'older';

/**
 * Compared with what the directory is known to have held: an epoch counts once the broker was unfenced
 * under it, a stamp once it was reported, so a crash between grant and write makes nobody suspect.
 */
function judgeStorage(before: BrokerImage, request: Registration): StorageVerdict {
  if (request.storageId !== before.storageId) return 'new';
  const { storedEpoch, storageStamp } = before;
  if (storedEpoch !== undefined && (request.lastBrokerEpoch ?? 0) < storedEpoch) return 'older';
  return request.storageStamp < storageStamp ? 'older' : 'known';
}

function assessLogs(
  request: Registration,
  storage: StorageVerdict,
): (hosted: HostedPartition) => LogTrust {
  // A message names no more than that: any other may be damaged too.
  const isCutShort = request.damaged.length >= limits.maxRepeatedElements;
  if (storage !== 'known' || isCutShort) return () => 'suspect';
  const damaged = new Set(request.damaged.map((one) => `${one.topicId}/${one.partition}`));
  const lostPageCache = request.kernelChanged && !request.cleanStop;
  return ({ topic, partition }) => {
    if (damaged.has(`${topic.topicId}/${partition.partition}`)) return 'suspect';
    if (lostPageCache && topic.settings.flush === 'os') return 'suspect';
    return request.cleanStop ? 'intact' : 'unconfirmed';
  };
}

/**
 * What the directory holds is what is known from here on: if it is found old its replicas are suspect already,
 * and it is ahead where the quorum has forgotten stamps that it gave out.
 */
function knownStorage(
  before: BrokerImage | undefined,
  { storageStamp }: Registration,
  storage: StorageVerdict,
): { readonly storedEpoch: BrokerEpoch | undefined; readonly storageStamp: number } {
  return { storedEpoch: storage === 'known' ? before?.storedEpoch : undefined, storageStamp };
}

function requestFault(image: MetadataImage, request: Registration): Refused | undefined {
  const { featureMin, featureMax, host, peerHost, rack } = request;
  if (image.featureLevel < featureMin || image.featureLevel > featureMax) {
    return refused(
      'UNSUPPORTED_VERSION',
      `broker ${request.nodeId} speaks feature levels ${featureMin} to ${featureMax}; the cluster is at ${image.featureLevel}`,
      { featureMin, featureMax, featureLevel: image.featureLevel },
    );
  }
  for (const port of [request.port, request.peerPort]) {
    if (!Number.isInteger(port) || port < 1 || port > 65_535) {
      return refused('INVALID_REQUEST', `port ${port}; expected 1 to 65535`, { port });
    }
  }
  if (host === '' || host.length > 255 || peerHost === '' || peerHost.length > 255) {
    return refused('INVALID_REQUEST', 'a host is a text of 1 to 255 characters', {});
  }
  return rack.length <= 64
    ? undefined
    : refused('INVALID_REQUEST', `a rack of ${rack.length} characters; expected up to 64`, {});
}

/**
 * Another directory under the node id of a live process is a second node that was given the same id. So is a copy
 * of its directory, which has its storage id and a lock of its own: it would end the original and lead without what
 * that has taken since. A copy shows by being older or, until the next stamp, only by its other address. A restart
 * may have another address too, and is not to wait for a process of which a new controller has heard nothing.
 */
function duplicateFault(
  before: BrokerImage | undefined,
  request: Registration,
  presence: Presence,
): Refused | undefined {
  if (before === undefined || presence === 'gone' || hasEnded(before)) return undefined;
  const storage = judgeStorage(before, request);
  const isElsewhere = before.peerHost !== request.peerHost || before.peerPort !== request.peerPort;
  if (storage === 'known' && !(isElsewhere && presence === 'heard'))
    return lateFault(before, request);
  const address = formatHostPort(before);
  // Either may be the original: nobody is told to empty this one.
  const why =
    storage === 'new'
      ? 'with another data directory'
      : 'and one of the two data directories is a copy';
  return refused(
    'DUPLICATE_BROKER',
    `node id ${request.nodeId} belongs to a live broker at ${address}, ${why}: ` +
      'unless that broker has just died, stop the wrong one; a new node needs an id of its own and an empty directory',
    { nodeId: request.nodeId, storageId: before.storageId, address },
  );
}

/**
 * What a dead process had sent may arrive behind the registration of the next one, and would end that. It lacks the
 * epoch of that one. So does a start after a crash between grant and write, which is taken once the other is gone.
 */
function lateFault(
  { nodeId, brokerEpoch }: BrokerImage,
  { lastBrokerEpoch }: Registration,
): Refused | undefined {
  if ((lastBrokerEpoch ?? 0) >= brokerEpoch) return undefined;
  return refused(
    'DUPLICATE_BROKER',
    `node id ${nodeId} belongs to a process that has just registered: if that has died, this one is taken once its session is over`,
    { nodeId, brokerEpoch },
  );
}

/** Fenced after it had served. One that was never let serve has only begun: two may start at once. */
export function hasEnded({ state, storedEpoch, brokerEpoch }: BrokerImage): boolean {
  return state === 'fenced' && storedEpoch === brokerEpoch;
}
