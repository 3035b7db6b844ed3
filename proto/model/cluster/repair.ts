import type { NodeId } from '../ids.ts';

/** What automatic repair is doing about some or all replicas of a fenced broker. */
export interface RepairStatus {
  readonly nodeId: NodeId;
  readonly replicas: number;
  /** The values are documented on `RepairState` in `admin.proto`. */
  readonly state: 'unspecified' | 'waiting' | 'rebuilding' | 'blocked';
  readonly reason: string;
}
