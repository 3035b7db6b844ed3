/** The membership of one broker with one controller; it does nothing about what it is told, unless the test does. */
import { ControllerLinks } from '../../../broker/cluster/controller-links.ts';
import {
  MembershipDriver,
  type MembershipOptions,
} from '../../../broker/cluster/membership-driver.ts';
import type { MembershipListener } from '../../../broker/cluster/membership-listener.ts';
import { RegisterBrokerRequest } from '../../../proto/generated/highwater/peer/v1/control.ts';
import { revision } from '../../../proto/model/offset.ts';
import type { MemoryWorld } from '../../proto/link/memory-world.ts';

type Node = Awaited<ReturnType<MemoryWorld['node']>>;
type Given = Pick<MembershipOptions, 'clock' | 'logger'> &
  Partial<Pick<MembershipOptions, 'registration'> & Pick<MembershipListener, 'onLease'>>;

export const sessionMs = 2_000;
const nothing = () => undefined;

export function emptyRegistration(): RegisterBrokerRequest {
  return RegisterBrokerRequest.decode(Buffer.alloc(0));
}

export function loneMember(own: Node, controller: Node, given: Given) {
  const { clock, logger, registration = emptyRegistration, onLease = nothing } = given;
  const links = new ControllerLinks({
    endpoint: own.endpoint,
    controllers: [controller.address],
    clock,
    logger,
    onDown: nothing,
  });
  const driver = new MembershipDriver({
    links,
    clock,
    logger,
    sessionMs,
    heartbeatMs: 250,
    nodeId: own.address.nodeId,
    registration,
    appliedRevision: () => revision(0),
    disk: { isStalled: false, space: { isOutOfSpace: false } },
    storageStamp: () => 0,
    listener: {
      onGranted: () => Promise.resolve(),
      onRegistered: nothing,
      onActiveMissed: nothing,
      onLease,
      onFenced: nothing,
      onActiveController: nothing,
      onCommitted: nothing,
      onTime: () => undefined,
      onStorageStamp: nothing,
      onSuperseded: nothing,
    },
  });
  return { links, driver };
}
