import type { MembershipListener } from '../../../broker/membership/membership-driver.ts';

const nothing = () => undefined;

/** A broker that does nothing about what it is told. */
export const deafListener: MembershipListener = {
  onGranted: () => Promise.resolve(),
  onRegistered: nothing,
  onActiveMissed: nothing,
  onLease: nothing,
  onFenced: nothing,
  onActiveController: nothing,
  onCommitted: nothing,
  onStorageStamp: nothing,
  onSuperseded: nothing,
};
