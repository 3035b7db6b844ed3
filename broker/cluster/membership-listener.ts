/** What the rest of a broker is told of its membership. */
import type { BrokerEpoch, Revision } from '../../proto/model/offset.ts';
import type { ClockSample } from './cluster-time.ts';

export interface MembershipListener {
  /** Makes a granted epoch durable, before this broker speaks under it. */
  onGranted(brokerEpoch: BrokerEpoch): Promise<void>;
  onRegistered(brokerEpoch: BrokerEpoch, revision: Revision): void;
  /** A controller was asked to register this broker and is not the active one, or cannot be reached. */
  onActiveMissed(): void;
  onLease(isHeld: boolean): void;
  onFenced(isFenced: boolean): void;
  /** Another controller is active, or none is known any more. */
  onActiveController(): void;
  /** The active controller has committed this much. */
  onCommitted(revision: Revision): void;
  /** Any controller has said what time it is. */
  onTime(told: ClockSample): void;
  /** The stamp to store before the next heartbeat. */
  onStorageStamp(stamp: number): void;
  /** A later incarnation of this node is registered: this process must end. */
  onSuperseded(): void;
}
