import { History } from '../../proto/generated/highwater/metadata/v1/records.ts';
import type { RegisterBrokerRequest } from '../../proto/generated/highwater/peer/v1/control.ts';
import { peerKey } from '../../proto/link/dial-scheduler.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { featureLevels } from '../../proto/model/cluster/feature-levels.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { IncarnationId, NodeId, StorageId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import type { Address } from '../../proto/model/network/host-port.ts';
import type { NamedAddress } from '../../proto/model/network/listeners.ts';
import { type BrokerEpoch, brokerEpoch, type Revision } from '../../proto/model/offset.ts';
import { encodeStored } from '../../proto/model/primitives/stored.ts';
import type { KeyValueStore } from '../../proto/runtime/key-value.ts';
import type { PeerAddress } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { parseObject } from '../storage/checked-file.ts';
import type { DataDirectory } from '../storage/data-directory.ts';
import type { LogDirectory } from '../storage/log-directory.ts';
import { savedStorageStamp } from '../storage/log-store.ts';

/**
 * This broker's registration: the request, the part that is persisted for the next start, and
 * whether the metadata still contains it.
 */
export interface RegistrationOptions {
  readonly nodeId: NodeId;
  readonly incarnationId: IncarnationId;
  readonly storageId: StorageId;
  /** Changes when the operating system reboots; empty if unknown. */
  readonly bootId: string;
  readonly rack: string;
  readonly machineName?: string | undefined;
  readonly directory: DataDirectory;
  readonly logs: LogDirectory;
  readonly logger: Logger;
}

export interface AdvertisedAddresses {
  readonly clients: Address;
  readonly listeners: readonly NamedAddress[];
  readonly peers: Address;
}

/** Stored as one JSON value, and always durable before it is reported to a controller. */
interface SavedState {
  /** The broker epoch that was granted last. */
  readonly epoch: number | null;
  /** A counter that the controllers remember, which reveals a data directory restored from a backup. */
  readonly stamp: number;
  /** The boot in which `epoch` was granted. */
  readonly bootId: string;
  /** The voters that the `quorum` setting lacks, or lists at another address. */
  readonly movedVoters?: readonly PeerAddress[];
  /** The metadata history under which the logs were written, as a base64 `History`. */
  readonly history?: string;
}

const remedy = 'stop it, or restart it to register again';

export class Registration {
  readonly #options: RegistrationOptions;
  #saved: SavedState;
  /** Includes changes that are still being written, so that concurrent saves keep each other's. */
  #latest: SavedState;
  #registeredAt: Revision | undefined;
  #isRemoved = false;

  constructor(options: RegistrationOptions) {
    this.#options = options;
    this.#saved = parseSavedState(options.logs.storageStamp) ?? {
      epoch: null,
      stamp: 0,
      bootId: '',
    };
    this.#latest = this.#saved;
  }

  get storageStamp(): number {
    return this.#saved.stamp;
  }

  get movedVoters(): readonly PeerAddress[] {
    return this.#latest.movedVoters ?? [];
  }

  get history(): History | undefined {
    const { history } = this.#latest;
    return history === undefined ? undefined : History.decode(Buffer.from(history, 'base64'));
  }

  /** Set once the registration has disappeared from the metadata. */
  get problem(): string | undefined {
    return this.#isRemoved
      ? `the cluster does not know this broker any more: ${remedy}`
      : undefined;
  }

  /**
   * Builds the request, from which the controller decides which replicas are suspect (rule replica-eligibility).
   */
  buildRequest({ clients, listeners, peers }: AdvertisedAddresses): RegisterBrokerRequest {
    const { nodeId, incarnationId, storageId, bootId, directory, logs, rack } = this.#options;
    const { epoch, stamp } = this.#saved;
    const lastBrokerEpoch = epoch === null ? undefined : brokerEpoch(epoch);
    // Only the last registered process counts. A later one that shut down cleanly without
    // registering says nothing about data that was lost before it started.
    const cleanStop =
      directory.cleanShutdown !== undefined &&
      directory.cleanShutdown.brokerEpoch === lastBrokerEpoch;
    const kernelChanged =
      lastBrokerEpoch !== undefined && (bootId === '' || bootId !== this.#saved.bootId);
    return {
      nodeId,
      incarnationId,
      storageId,
      lastBrokerEpoch,
      storageStamp: stamp,
      cleanStop,
      kernelChanged,
      rack,
      machine: this.#options.machineName,
      host: clients.host,
      port: clients.port,
      listeners,
      peerHost: peers.host,
      peerPort: peers.port,
      ...featureLevels,
      history: this.history,
      // Includes earlier corruption that is still unrepaired and, after a power loss, every log
      // written with flush=os, even if its topic has changed to flush=ack since. The controller
      // takes a list of the maximum length to mean all logs.
      damaged: logs.damagedLogs(kernelChanged && !cleanStop).slice(0, limits.maxRepeatedElements),
    };
  }

  saveBrokerEpoch(epoch: BrokerEpoch): Promise<void> {
    return this.#save({ epoch, bootId: this.#options.bootId });
  }

  async saveStorageStamp(stamp: number): Promise<void> {
    // A skipped stamp means that the disk was rolled back. Saving the stamp would hide that from the next start.
    if (stamp > this.#latest.stamp + 1)
      throw new HighwaterError(
        'STALE_BROKER_EPOCH',
        `this machine was reverted to a snapshot: it has storage stamp ${this.#latest.stamp}, but the controllers have seen a later one. Start the node again, and it will copy what it has lost from the other replicas`,
      );
    if (stamp > this.#latest.stamp) await this.#save({ stamp });
  }

  advanceStorageStamp(): Promise<void> {
    return this.saveStorageStamp(this.#latest.stamp + 1);
  }

  async saveHistory(applied: History): Promise<void> {
    if (applied.revision > (this.history?.revision ?? 0))
      await this.#save({ history: encodeStored(History, applied).toString('base64') });
  }

  async saveMovedVoters(movedVoters: readonly PeerAddress[]): Promise<void> {
    if (movedVoters.map(peerKey).join() !== this.movedVoters.map(peerKey).join())
      await this.#save({ movedVoters });
  }

  onRegistered(epoch: BrokerEpoch, revision: Revision): void {
    this.#registeredAt = revision;
    const fields = { brokerEpoch: epoch, revision };
    this.#options.logger.info(
      'broker-registered',
      'This broker registered with the controllers.',
      fields,
    );
  }

  /** True if the image is at or after the revision of the registration. */
  isCoveredBy({ revision }: MetadataImage): boolean {
    return this.#registeredAt !== undefined && this.#registeredAt <= revision;
  }

  /**
   * Detects that the registration is gone, after `cluster remove` or a lost quorum. Only metadata
   * proves this: a controller that rejects a heartbeat may just be behind. The process keeps
   * running, because its controller may still vote and a supervisor's restart would register it
   * again.
   */
  onImage(image: MetadataImage): void {
    const { nodeId, logger } = this.#options;
    if (this.#isRemoved || !this.isCoveredBy(image) || image.brokers.has(nodeId)) return;
    this.#isRemoved = true;
    const message = `This broker is no longer registered. It was removed, or its registration was lost with the controller quorum: ${remedy}.`;
    logger.error('broker-unknown', message, { revision: image.revision });
  }

  async #save(change: Partial<SavedState>): Promise<void> {
    const state = { ...this.#latest, ...change };
    this.#latest = state;
    await this.#options.logs.renewStorageStamp(Buffer.from(JSON.stringify(state)));
    this.#saved = state;
  }
}

/** The voters that the `quorum` setting lacks or has at another address, as a broker last saved them. */
export function savedMovedVoters(meta: KeyValueStore): readonly PeerAddress[] {
  return parseSavedState(savedStorageStamp(meta))?.movedVoters ?? [];
}

/** Undefined if the value is absent or unreadable. The controller then takes the directory for an old copy. */
function parseSavedState(bytes: Buffer | undefined): SavedState | undefined {
  const state = bytes && parseObject(bytes.toString());
  const isCount = (value: unknown): boolean => Number.isSafeInteger(value) && Number(value) >= 0;
  const isValid =
    isCount(state?.['stamp']) && (state?.['epoch'] === null || isCount(state?.['epoch']));
  return isValid ? (state as unknown as SavedState) : undefined;
}
