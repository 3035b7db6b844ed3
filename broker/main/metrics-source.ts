/** Where the metrics of a node are read. */
import { countUnresponsiveVoters } from '../../controller/raft/status.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { TrafficStats } from '../observability/metrics/traffic.ts';
import type { LogMaintenance, MaintenanceCounts } from '../replication/log-maintenance.ts';
import type { Partition } from '../replication/partition.ts';
import type { Machine } from './machine.ts';
import { NodeReadiness } from './node-readiness.ts';
import type { NodeParts } from './running-node.ts';

export interface NodeMetricsSource {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  /** Undefined until the node has met its cluster: it has nothing then, or a snapshot of any age. */
  image(): MetadataImage | undefined;
  /** Calls back with each image from when replicas are hosted: what a start reads is history. */
  followImages(callback: (image: MetadataImage) => void): void;
  replicas(): Iterable<Partition>;
  /** What was done to the logs in the background; undefined before replicas are hosted. */
  maintenance(): MaintenanceCounts | undefined;
  /** Room on the disk of the logs; undefined as long. */
  space(): LogMaintenance['space'] | undefined;
  isReady(): boolean;
  isController(): boolean;
  /** Voters that have not answered for so long; 0 where this node does not lead the quorum. */
  silentVoters(forMs: number): number;
  /** Whether it hears of the cluster's changes. */
  isInTouch(): boolean;
  /** Undefined on a node without TLS. */
  certificateExpiresMs(): number | undefined;
  /** What clients send and read; nothing on a node without the broker role. */
  traffic(): TrafficStats;
}

/** Of a node that has only just begun: enough to say which metrics there are. */
export function sourceOfNewNode(nodeId: NodeId, clock: Clock): NodeMetricsSource {
  const readiness = new NodeReadiness({ identity: undefined });
  return metricsSource({ nodeId, readiness, broker: undefined, controller: undefined }, { clock });
}

/** What the roles of a node tell. */
export function metricsSource(
  { nodeId, readiness, broker, controller }: NodeParts,
  { clock, certificates }: Pick<Machine, 'clock' | 'certificates'>,
): NodeMetricsSource {
  const traffic = broker?.traffic ?? new TrafficStats();
  return {
    nodeId,
    clock,
    image() {
      if (broker !== undefined) return broker.table && broker.image;
      return readiness.isReady ? controller?.image : undefined;
    },
    followImages(callback) {
      const tell = (): void => {
        if (broker?.table !== undefined) callback(broker.image);
      };
      broker?.source.watch(tell);
      tell();
    },
    replicas: () => broker?.replicas() ?? [],
    maintenance: () => broker?.table?.maintenance.counts,
    space: () => broker?.table?.maintenance.space,
    isReady: () => readiness.isReady,
    isController: () => controller?.quorum.status.isActive ?? false,
    silentVoters: (forMs) =>
      controller === undefined ? 0 : countUnresponsiveVoters(controller.quorum.status, forMs),
    isInTouch: () => (broker ?? controller)?.isInTouch ?? false,
    certificateExpiresMs: () => certificates?.current.expiresMs,
    traffic: () => traffic,
  };
}
