/**
 * Broker registration: assigns a new incarnation its epoch and checks its storage.
 *
 * Replicas that may have lost data are marked as suspect (rules replica-eligibility and
 * mark-suspects-first). A large broker takes several changes for that, like a fence. The last one checks
 * every partition and also holds the registration, so no election can count an unmarked replica of the new
 * incarnation.
 */
import { emptyHistory, type History, wasAbandoned } from '../../../../proto/metadata/history.ts';
import {
  type BrokerImage,
  type HostedPartition,
  type MetadataImage,
  partitionsOn,
} from '../../../../proto/metadata/image.ts';
import { record } from '../../../../proto/metadata/records.ts';
import type {
  IncarnationId,
  NodeId,
  StorageId,
  TopicIdPartition,
} from '../../../../proto/model/ids.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { formatHostPort } from '../../../../proto/model/network/host-port.ts';
import { type NamedAddress, validateListeners } from '../../../../proto/model/network/listeners.ts';
import { type BrokerEpoch, brokerEpoch } from '../../../../proto/model/offset.ts';
import { decided, type EventDraft, type Outcome, type Rejection, rejected } from '../decision.ts';
import { outlastsRestart } from './degradation.ts';
import {
  type FencingCounts,
  type LogTrust,
  type ReleaseBatch,
  releasePartitions,
} from './fencing.ts';
import type { Presence } from './sessions.ts';

export interface Registration {
  readonly nodeId: NodeId;
  readonly incarnationId: IncarnationId;
  readonly storageId: StorageId;
  /** The epoch stored in the data directory, or undefined if the directory is new. */
  readonly lastBrokerEpoch?: BrokerEpoch | undefined;
  readonly storageStamp: number;
  /** The data directory has a clean-shutdown marker. */
  readonly cleanStop: boolean;
  /** The machine rebooted since the last write, so unflushed data is gone. */
  readonly kernelChanged: boolean;
  readonly rack: string;
  readonly machine?: string | undefined;
  readonly host: string;
  readonly port: number;
  readonly listeners: readonly NamedAddress[];
  readonly peerHost: string;
  readonly peerPort: number;
  readonly minFeatureLevel: number;
  readonly maxFeatureLevel: number;
  readonly damaged: readonly TopicIdPartition[];
  /** The metadata history under which the logs were written. */
  readonly history?: History | undefined;
}

type RegistrationResult =
  /** `'revision'` stands for the revision at which the registration commits, not yet known. */
  | { readonly brokerEpoch: BrokerEpoch | 'revision' }
  /** More partitions remain. Decide again after these records are applied. */
  | { readonly released: FencingCounts };

/** `presence` describes the session of the currently registered incarnation. */
export function decideRegistration(
  image: MetadataImage,
  request: Registration,
  presence: Presence,
  batch?: ReleaseBatch,
): Outcome<RegistrationResult> {
  const { nodeId, incarnationId } = request;
  const before = image.brokers.get(nodeId);
  if (before?.incarnationId === incarnationId) return decided({ brokerEpoch: before.brokerEpoch });
  const rejection =
    validateRequest(image, request) ??
    validateMachine(request) ??
    rejectListeners(request) ??
    rejectDuplicate(before, request, presence);
  if (rejection !== undefined) return rejection;

  const storage = before === undefined ? 'known' : assessStorage(before, request);
  const isAbandoned = wasAbandoned(request.history ?? emptyHistory, image.history);
  const trustOf = isAbandoned ? (): LogTrust => 'suspect' : assessLogs(request, storage);
  const hosted = partitionsOn(image, nodeId);
  const { records, counts } = releasePartitions(hosted, nodeId, trustOf, batch);
  if (records.length === batch?.size) {
    // The old incarnation must not rejoin the ISRs that it has left.
    if (before?.state === 'active')
      records.push(record('brokerStopping', { nodeId, brokerEpoch: before.brokerEpoch }));
    return decided({ released: counts }, records);
  }
  const { rack, host, port, peerHost, peerPort, minFeatureLevel, maxFeatureLevel, storageId } =
    request;
  records.push(
    record('brokerRegistered', {
      nodeId,
      brokerEpoch: brokerEpoch(0),
      incarnationId,
      storageId,
      ...storageBaseline(before, request, storage),
      rack,
      machine: request.machine,
      host,
      port,
      listeners: request.listeners,
      peerHost,
      peerPort,
      minFeatureLevel,
      maxFeatureLevel,
    }),
  );
  const degradation = before?.degradation;
  if (degradation && outlastsRestart(degradation, { ...request, hasNewDisk: storage === 'new' }))
    records.push(record('brokerDegradationChanged', { nodeId, degradation }));
  const event = {
    kind: 'broker-registered',
    subject: `broker ${nodeId}`,
    reason: before === undefined ? 'first registration' : restartReasons[storage],
    details: { ...counts, damaged: request.damaged.length, cleanStop: String(request.cleanStop) },
  } as const;
  const lost = isAbandoned ? undefined : lostVoterEvent(image, request, storage);
  return decided(
    { brokerEpoch: 'revision' },
    records,
    lost === undefined ? [event] : [event, lost],
  );
}

/**
 * Warns when a voter's storage was replaced or rolled back, which nothing else would reveal. With a
 * new disk it no longer votes (rule voter-includes-storage-id). With an older copy it may have voted
 * despite forgotten votes.
 */
function lostVoterEvent(
  image: MetadataImage,
  { nodeId, storageId }: Registration,
  storage: StorageVerdict,
): EventDraft | undefined {
  const voter = image.voters.find((entry) => entry.nodeId === nodeId);
  if (voter === undefined || (voter.storageId === storageId && storage !== 'older'))
    return undefined;
  return {
    kind: 'voter-storage-lost',
    subject: `controller ${nodeId}`,
    reason:
      voter.storageId === storageId
        ? `its data directory was restored from an older copy; restart it with an empty one, then run "highwater cluster replace ${nodeId}"`
        : `its data directory was replaced, so it cannot vote; run "highwater cluster replace ${nodeId}"`,
    details: { voterStorageId: voter.storageId, storageId },
  };
}

type StorageVerdict = 'known' | 'new' | 'older';

const restartReasons: Readonly<Record<StorageVerdict, string>> = {
  known: 'restarted with the same data directory',
  new: 'restarted with a new data directory',
  older: 'restarted with an older copy of its data directory',
};

/**
 * Compares the directory with what it is known to have held. An epoch counts only once the broker
 * was unfenced under it, and a stamp once it was reported back. A crash between receiving and
 * storing either therefore makes no replica suspect.
 */
function assessStorage(before: BrokerImage, request: Registration): StorageVerdict {
  if (request.storageId !== before.storageId) return 'new';
  const { storedEpoch, storageStamp } = before;
  if (storedEpoch !== undefined && (request.lastBrokerEpoch ?? 0) < storedEpoch) return 'older';
  return request.storageStamp < storageStamp ? 'older' : 'known';
}

function assessLogs(
  request: Registration,
  storage: StorageVerdict,
): (hosted: HostedPartition) => LogTrust {
  // A list at the message limit may have been truncated, so any replica could be damaged.
  const mayBeTruncated = request.damaged.length >= limits.maxRepeatedElements;
  if (storage !== 'known' || mayBeTruncated) return () => 'suspect';
  const damaged = new Set(request.damaged.map((entry) => `${entry.topicId}/${entry.partition}`));
  const lostPageCache = request.kernelChanged && !request.cleanStop;
  return ({ topic, partition }) => {
    if (damaged.size > 0 && damaged.has(`${topic.topicId}/${partition.partition}`))
      return 'suspect';
    if (lostPageCache && topic.settings.flush === 'os') return 'suspect';
    return request.cleanStop ? 'intact' : 'unconfirmed';
  };
}

/**
 * Adopts the reported stamp as the new baseline. If it is lower, the replicas are already suspect.
 * It can also be higher after a quorum recovery.
 */
function storageBaseline(
  before: BrokerImage | undefined,
  { storageStamp }: Registration,
  storage: StorageVerdict,
): { readonly storedEpoch: BrokerEpoch | undefined; readonly storageStamp: number } {
  return { storedEpoch: storage === 'known' ? before?.storedEpoch : undefined, storageStamp };
}

function validateRequest(image: MetadataImage, request: Registration): Rejection | undefined {
  const { minFeatureLevel, maxFeatureLevel, host, peerHost, rack } = request;
  if (image.featureLevel < minFeatureLevel || image.featureLevel > maxFeatureLevel) {
    return rejected(
      'UNSUPPORTED_VERSION',
      `broker ${request.nodeId} supports feature levels ${minFeatureLevel} to ${maxFeatureLevel}, but the cluster is at level ${image.featureLevel}`,
      { minFeatureLevel, maxFeatureLevel, featureLevel: image.featureLevel },
    );
  }
  for (const port of [request.port, request.peerPort]) {
    if (!Number.isInteger(port) || port < 1 || port > 65_535) {
      return rejected('INVALID_REQUEST', `invalid broker port ${port}; expected 1 to 65535`, {
        port,
      });
    }
  }
  if (host === '' || host.length > 255 || peerHost === '' || peerHost.length > 255) {
    return rejected('INVALID_REQUEST', 'a broker host name must have 1 to 255 characters', {});
  }
  return rack.length <= 64
    ? undefined
    : rejected(
        'INVALID_REQUEST',
        `the rack name has ${rack.length} characters; the limit is 64`,
        {},
      );
}

function validateMachine({ machine }: Registration): Rejection | undefined {
  if (machine === undefined) return undefined;
  if (machine !== '' && machine.length <= limits.maxMachineNameLength) return undefined;
  return rejected(
    'INVALID_REQUEST',
    `the machine name has ${machine.length} characters; expected 1 to ${limits.maxMachineNameLength}`,
  );
}

function rejectListeners({ listeners }: Registration): Rejection | undefined {
  if (listeners.length === 0) return undefined;
  const problem = validateListeners(listeners);
  return problem === undefined ? undefined : rejected('INVALID_REQUEST', problem, {});
}

/**
 * Rejects a second node that uses a live broker's ID, with either a different directory or a copy.
 * A copy would displace the original and lead without its recent writes. It is recognized by being
 * older or, until the next stamp, only by its different address. A restart can change the address
 * too, so that check applies only if this controller has had contact with the old process.
 */
function rejectDuplicate(
  before: BrokerImage | undefined,
  request: Registration,
  presence: Presence,
): Rejection | undefined {
  if (before === undefined || presence === 'gone' || hasEnded(before)) return undefined;
  const storage = assessStorage(before, request);
  const isElsewhere = before.peerHost !== request.peerHost || before.peerPort !== request.peerPort;
  if (storage === 'known' && !(isElsewhere && presence === 'confirmed'))
    return rejectDelayed(before, request);
  const address = formatHostPort(before);
  // Either directory may be the original, so the message does not say which one to empty.
  const detail =
    storage === 'new'
      ? 'with another data directory'
      : 'and one of the two data directories is a copy';
  return rejected(
    'DUPLICATE_BROKER',
    `node id ${request.nodeId} belongs to a live broker at ${address}, ${detail}: ` +
      'unless that broker has just died, stop one of the two; a new node needs a unique ID and an empty data directory',
    { nodeId: request.nodeId, storageId: before.storageId, address },
  );
}

/**
 * Rejects a dead process's delayed registration, which would displace its successor. It is
 * recognized by not having the successor's epoch. A broker that crashed before storing its epoch
 * looks the same, and is accepted once the old session expires.
 */
function rejectDelayed(
  { nodeId, brokerEpoch }: BrokerImage,
  { lastBrokerEpoch }: Registration,
): Rejection | undefined {
  if ((lastBrokerEpoch ?? 0) >= brokerEpoch) return undefined;
  return rejected(
    'DUPLICATE_BROKER',
    `node id ${nodeId} belongs to a process that has just registered; if that process has died, registration will succeed after its session expires`,
    { nodeId, brokerEpoch },
  );
}

/**
 * Whether the incarnation was fenced after serving. One that never served may still be starting.
 */
export function hasEnded({ state, storedEpoch, brokerEpoch }: BrokerImage): boolean {
  return state === 'fenced' && storedEpoch === brokerEpoch;
}
