/** What a broker says of itself when it registers. */
import type { RegisterBrokerRequest } from '../../proto/generated/highwater/peer/v1/control.ts';
import { featureLevels } from '../../proto/model/feature-levels.ts';
import type { Address } from '../../proto/model/host-port.ts';
import type { IncarnationId, NodeId, StorageId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits.ts';
import type { Machine } from '../main/machine.ts';
import type { DataDirectory } from '../storage/data-directory.ts';
import type { LogDirectory } from '../storage/log-directory.ts';
import type { BrokerMemory } from './broker-state.ts';

export interface RegistrationFacts {
  readonly machine: Machine;
  readonly nodeId: NodeId;
  readonly incarnationId: IncarnationId;
  readonly storageId: StorageId;
  readonly directory: DataDirectory;
  readonly logs: LogDirectory;
  readonly rack: string;
}

/** Where clients and nodes are told to come. */
export interface AdvertisedAddresses {
  readonly clients: Address;
  readonly peers: Address;
}

/** From what the start has found and what the directory remembers. */
export function buildRegistration(
  facts: RegistrationFacts,
  memory: BrokerMemory,
  { clients, peers }: AdvertisedAddresses,
): RegisterBrokerRequest {
  const { machine, nodeId, incarnationId, storageId, directory, logs, rack } = facts;
  const { brokerEpoch, stamp, bootId } = memory;
  // Of the incarnation that was registered last: a later one that stops in order vouches for nothing that was
  // lost before it.
  const cleanStop =
    directory.cleanShutdown !== undefined && directory.cleanShutdown.brokerEpoch === brokerEpoch;
  const kernelChanged =
    brokerEpoch !== undefined && (machine.bootId === '' || bootId !== machine.bootId);
  return {
    nodeId,
    incarnationId,
    storageId,
    lastBrokerEpoch: brokerEpoch,
    storageStamp: stamp,
    cleanStop,
    kernelChanged,
    rack,
    host: clients.host,
    port: clients.port,
    peerHost: peers.host,
    peerPort: peers.port,
    ...featureLevels,
    // Also what an earlier start or a scrub found, if nothing has refilled it since. And what was written at
    // flush=os: the topic may have changed to flush=ack since the power failed. A full list stands for all.
    damaged: logs.damagedLogs(kernelChanged && !cleanStop).slice(0, limits.maxRepeatedElements),
  };
}
