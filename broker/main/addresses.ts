/** Addresses as the settings write them. */
import { HighwaterError } from '../../proto/model/errors.ts';
import {
  type Address,
  formatHostPort,
  isLoopback,
  parseHostPort,
} from '../../proto/model/host-port.ts';
import { nodeId } from '../../proto/model/ids.ts';
import type { PeerAddress } from '../../proto/runtime/link.ts';

/** `host:port`, `[::1]:port`. */
export function hostAndPort(text: string): Address & { readonly isLoopback: boolean } {
  const address = parseHostPort(text);
  if (address === undefined) {
    throw new HighwaterError(
      'INVALID_CONFIG',
      `address ${JSON.stringify(text)}: expected host:port with a port from 0 to 65535`,
    );
  }
  return { ...address, isLoopback: isLoopback(address.host) };
}

/** `1@host:port,2@host:port`. Nobody but this node itself may stand at its own address. */
export function parseQuorum(text: string, self?: PeerAddress): PeerAddress[] {
  const voters = text.split(',').map((item) => {
    const at = item.indexOf('@');
    const { host, port } = hostAndPort(item.slice(at + 1));
    return { nodeId: nodeId(Number(item.slice(0, at))), host, port };
  });
  if (new Set(voters.map((voter) => voter.nodeId)).size < voters.length) {
    throw new HighwaterError('INVALID_CONFIG', `quorum ${JSON.stringify(text)} names a node twice`);
  }
  const other = voters.find(({ host, port }) => host === self?.host && port === self.port);
  if (self !== undefined && other !== undefined && other.nodeId !== self.nodeId) {
    throw new HighwaterError(
      'INVALID_CONFIG',
      `quorum names node ${other.nodeId} at ${formatHostPort(self)}, which is peer-listen of this node, ${self.nodeId}: name the voters of the cluster that it belongs to`,
    );
  }
  return voters;
}

/** What others are told: the advertised address if one is set, else where it listens. */
export function advertised(setting: string, at: Address, port: number): Address {
  return setting === '' ? { host: at.host, port } : hostAndPort(setting);
}

/** `host:port`; nothing for a role that the node does not have. */
export function addressText(address: Address | undefined): string {
  return address === undefined ? '' : formatHostPort(address);
}
