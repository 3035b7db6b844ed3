/** A node as it is held by whoever started it. */
import type { NodeId } from '../../proto/model/ids.ts';
import type { BrokerRole } from './broker-role.ts';
import type { ControllerRole } from './controller-role.ts';
import type { NodeReadiness } from './node-readiness.ts';

/** What can be asked of a node. */
export interface NodeParts {
  readonly nodeId: NodeId;
  readonly readiness: NodeReadiness;
  readonly broker: BrokerRole | undefined;
  readonly controller: ControllerRole | undefined;
}

export interface RunningNode extends NodeParts {
  readonly addresses: { readonly grpc: string; readonly peer: string; readonly http: string };
  /** Resolves with what failed, if something does. */
  readonly failed: Promise<unknown>;
  /** In order: leaderships move first, everything is flushed, the stop is marked as clean. */
  stop(): Promise<void>;
  /** At once, as a crash would; what was written stays. */
  kill(): Promise<void>;
}
