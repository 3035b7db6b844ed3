import { type LogResponse, windowBytes } from './requests.ts';

/** Times an append run from the moment its first window is stored, which excludes ramp-up. */
export class SteadyClock {
  readonly #batchBytes: number;
  #began: { readonly at: number; readonly ms: number; readonly cpu: NodeJS.CpuUsage } | undefined;

  constructor(batchBytes: number) {
    this.#batchBytes = batchBytes;
  }

  /** Reports the total number of batches stored so far. */
  stored(count: number): void {
    if (count * this.#batchBytes < windowBytes) return;
    this.#began ??= { at: count, ms: performance.now(), cpu: process.cpuUsage() };
  }

  /** Stops the clock once all `count` batches are stored. */
  ended(count: number): Omit<LogResponse, 'errors'> {
    const nowMs = performance.now();
    if (this.#began === undefined)
      throw new Error('the run is too short to time: it must append more than one window');
    const { at, ms, cpu } = this.#began;
    const { user, system } = process.cpuUsage(cpu);
    return {
      bytes: (count - at) * this.#batchBytes,
      seconds: (nowMs - ms) / 1000,
      cpuSeconds: (user + system) / 1e6,
    };
  }
}
