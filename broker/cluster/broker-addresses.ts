/** The addresses at which the clients of each listener reach a broker. */

import type { BrokerImage } from '../../proto/metadata/image.ts';
import { formatHostPort } from '../../proto/model/network/host-port.ts';

/**
 * Returns the broker with the host and port of this listener, or undefined if it has no such
 * listener. Another address would not do, because it may have a different network and security.
 */
export function viaListener(
  broker: BrokerImage,
  listener: string | undefined,
): BrokerImage | undefined {
  if (listener === undefined) return broker;
  const address = broker.listeners.find(({ name }) => name === listener);
  return address && { ...broker, host: address.host, port: address.port };
}

/** Applies `viaListener` to each broker, and leaves out those without the listener. */
export function allViaListener(
  brokers: readonly BrokerImage[],
  listener: string | undefined,
): BrokerImage[] {
  return brokers.flatMap((broker) => viaListener(broker, listener) ?? []);
}

/** The details of an error that redirects to a broker: `address`, and `address.NAME` for each named listener. */
export function addressDetails(broker: BrokerImage): Record<string, string> {
  const details: Record<string, string> = { address: formatHostPort(broker) };
  for (const listener of broker.listeners)
    details[`address.${listener.name}`] = formatHostPort(listener);
  return details;
}
