import type { LinkEndpoint } from '../../proto/runtime/link.ts';

/** A link endpoint for components tested without peers. Opening a stream throws. */
export const noPeers: LinkEndpoint = {
  closedAtMs: new Map(),
  roundTrips: { to: () => undefined, connected: () => [], watch() {} },
  listen: (_, port) => Promise.resolve(port),
  accept() {},
  open() {
    throw new Error('no peer has an address');
  },
  watch() {},
  close: () => Promise.resolve(),
};
