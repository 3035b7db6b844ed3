/** The streams of one reader, one to each broker that it reads from, and the credit that they share. */
import type { FetchResponse, ReadLevel } from '../../proto/generated/highwater/v1/fetch.ts';
import type { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { ClientContext } from '../client-context.ts';
import type { LivenessMonitor } from '../connection/liveness.ts';
import { decideGrants } from './core/credit.ts';
import { FetchConnection } from './fetch-connection.ts';

export interface FetchConnectionsOptions {
  readonly parts: ClientContext;
  readonly level: ReadLevel;
  readonly prefetchBytesMax: number;
  readonly onMessage: (connection: FetchConnection, message: FetchResponse) => void;
  /** Who read through it has to go on elsewhere. */
  readonly onClose: (connection: FetchConnection, error: HighwaterError | undefined) => void;
}

export class FetchConnections {
  readonly #options: FetchConnectionsOptions;
  readonly #open = new Map<NodeId, FetchConnection>();
  readonly #silences = new Map<NodeId, LivenessMonitor>();

  constructor(options: FetchConnectionsOptions) {
    this.#options = options;
  }

  /** The stream to a broker; another one if it has moved to another address. */
  to(nodeId: NodeId, address: string): FetchConnection {
    const known = this.#open.get(nodeId);
    if (known?.address === address) return known;
    // Closed by us it tells nobody, and the others that read through it would wait for ever.
    if (known !== undefined) {
      known.close();
      this.#closed(known, undefined);
    }
    const { parts, level, onMessage } = this.#options;
    const connection = new FetchConnection({
      nodeId,
      address,
      channels: parts.channels,
      clock: parts.runtime.clock,
      level,
      silences: this.#silences,
      onMessage,
      onClose: (from, error) => this.#closed(from, error),
    });
    this.#open.set(nodeId, connection);
    return connection;
  }

  /** Shares out what may still come beside the bytes that are queued. */
  grant(queuedBytes: number): void {
    const lines = [...this.#open.values()];
    for (const { line, bytes } of decideGrants(lines, this.#options.prefetchBytesMax, queuedBytes))
      line.grant(bytes);
  }

  /** Called from time to time. */
  checkSilence(nowMs: number): void {
    for (const connection of this.#open.values()) void connection.checkSilence(nowMs);
  }

  close(): void {
    for (const connection of this.#open.values()) connection.close();
    this.#open.clear();
  }

  #closed(connection: FetchConnection, error: HighwaterError | undefined): void {
    if (this.#open.get(connection.nodeId) === connection) this.#open.delete(connection.nodeId);
    this.#options.onClose(connection, error);
  }
}
