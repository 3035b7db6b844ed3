/**
 * Whether this client reaches a leader. The metadata does not say so: a firewall or a wrong address may part only
 * the two. One that was lost is asked by a probe whether it is back, so that no record has to find that out.
 */
import type { Clock } from '../../proto/runtime/clock.ts';
import type { RpcChannel } from '../../proto/runtime/rpc.ts';
import type { ConnectionPool } from '../connection/connection-pool.ts';
import { probeBroker } from '../connection/liveness.ts';

const pauseMs = 1_000;
/** It includes a new connection, also over a long distance. */
const answerMsMax = 10_000;

interface LeaderReachOptions {
  readonly address: string;
  readonly clock: Clock;
  readonly channels: ConnectionPool;
}

export class LeaderReach {
  readonly #options: LeaderReachOptions;
  #isLost = false;
  #probeFromMs = 0;
  /** Its own: one that hangs is dropped without harm to anybody's writes. */
  #probed: RpcChannel | undefined;

  constructor(options: LeaderReachOptions) {
    this.#options = options;
  }

  lost(): void {
    this.#isLost = true;
    this.#probeFromMs = this.#options.clock.now() + pauseMs;
  }

  heard(): void {
    this.#isLost = false;
  }

  /** True if it is reached, as far as is known. Only this begins a probe: a producer that chooses nothing makes none. */
  check(): boolean {
    if (!this.#isLost) return true;
    if (this.#probed === undefined && this.#options.clock.now() >= this.#probeFromMs)
      void this.#probe();
    return false;
  }

  close(): void {
    if (this.#probed !== undefined) this.#options.channels.drop(this.#probed);
  }

  async #probe(): Promise<void> {
    const { address, clock, channels } = this.#options;
    const channel = channels.openDedicated(address, 'control');
    this.#probed = channel;
    if (await probeBroker(channel, channels.headers, answerMsMax)) this.heard();
    channels.drop(channel);
    this.#probed = undefined;
    this.#probeFromMs = clock.now() + pauseMs;
  }
}
