/**
 * Where a node is dialled. The cluster knows a node that moved by its old address until it is told the
 * new one, and a quorum whose voters have all moved cannot be told anything before they meet. So a node
 * that is not found where the cluster knows it is looked for where the settings name it, in turns.
 *
 * A wrong address does no harm: whoever answers there has to say in its hello that it is that node.
 */
import type { PeerAddress } from '../runtime/link.ts';

export class Whereabouts {
  readonly #named: readonly PeerAddress[];
  /** Nodes, by the address that was asked for, that are tried next where the settings name them. */
  readonly #elsewhere = new Set<string>();

  constructor(named: readonly PeerAddress[]) {
    this.#named = named;
  }

  /** Where to dial this time. */
  of(to: PeerAddress): PeerAddress {
    const key = keyOf(to);
    if (!this.#elsewhere.has(key)) return to;
    return this.#named.find((one) => one.nodeId === to.nodeId && keyOf(one) !== key) ?? to;
  }

  /** The node did not answer there: the other address is next. */
  missed(to: PeerAddress): void {
    if (!this.#elsewhere.delete(keyOf(to))) this.#elsewhere.add(keyOf(to));
  }
}

/** A node at an address. */
export function keyOf({ nodeId, host, port }: PeerAddress): string {
  return `${nodeId}@${host}:${port}`;
}
