/**
 * A `MembershipDriver` connected to one controller, with a listener that does nothing by default.
 */
import { ControllerLinks } from '../../../broker/cluster/controller-links.ts';
import {
  MembershipDriver,
  type MembershipListener,
  type MembershipOptions,
} from '../../../broker/cluster/membership-driver.ts';
import { RegisterBrokerRequest } from '../../../proto/generated/highwater/peer/v1/control.ts';
import { revision } from '../../../proto/model/offset.ts';
import type { MemoryWorld } from '../../proto/link/memory-world.ts';

type Node = Awaited<ReturnType<MemoryWorld['node']>>;
type FixtureOptions = Pick<MembershipOptions, 'clock' | 'logger'> &
  Partial<
    Pick<MembershipOptions, 'registration' | 'onFailure'> & Pick<MembershipListener, 'onLease'>
  >;

export const sessionMs = 2_000;
const noop = () => undefined;

export function emptyRegistration(): RegisterBrokerRequest {
  return RegisterBrokerRequest.decode(Buffer.alloc(0));
}

export function createMembership(broker: Node, controller: Node, options: FixtureOptions) {
  const { clock, logger, registration = emptyRegistration, onLease = noop } = options;
  const links = new ControllerLinks({
    endpoint: broker.endpoint,
    controllers: [controller.address],
    clock,
    logger,
    onDown: noop,
  });
  const driver = new MembershipDriver({
    links,
    clock,
    logger,
    sessionMs,
    heartbeatMs: 250,
    nodeId: broker.address.nodeId,
    registration,
    appliedRevision: () => revision(0),
    disk: {
      isStalled: false,
      space: { isOutOfSpace: false, freeBytes: 1, totalBytes: 1 },
      flushLatency: { currentMs: undefined },
    },
    storageStamp: () => 0,
    onFailure: options.onFailure ?? noop,
    listener: {
      onGranted: () => Promise.resolve(),
      onRegistered: noop,
      onActiveNotFound: noop,
      onLease,
      onFenced: noop,
      onActiveController: noop,
      onCommitted: noop,
      onDiskAdvice: () => undefined,
      onTime: () => undefined,
      onStorageStamp: noop,
      onSuperseded: noop,
    },
  });
  return { links, driver };
}
