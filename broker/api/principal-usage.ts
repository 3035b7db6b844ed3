/** The request time and connections that each principal uses on this broker. */

import type { RequestUsage } from '../../proto/model/limits/quotas.ts';

/** Recent usage is an average over the last one to two windows. */
const windowMs = 5_000;
/** An OIDC provider can supply any number of principals, so idle ones are forgotten. */
const idleWindows = 120;

interface RequestTime {
  totalMs: number;
  /** The last window with any usage, the usage in it, and that in the window before it. */
  window: number;
  currentMs: number;
  previousMs: number;
}

export class PrincipalUsage {
  /** The open connections of each principal, represented by their close signals. */
  readonly connections = new Map<string, Set<AbortSignal>>();
  readonly #times = new Map<string, RequestTime>();
  #sweptWindow = 0;

  charge(principal: string, usedMs: number, nowMs: number): void {
    const window = Math.floor(nowMs / windowMs);
    let time = this.#times.get(principal);
    if (time?.window !== window) {
      this.#sweep(window);
      time = shiftTo(window, time);
      this.#times.set(principal, time);
    }
    time.totalMs += usedMs;
    time.currentMs += usedMs;
  }

  /** Lists the `count` principals that have recently been busiest. */
  busiest(count: number, nowMs: number): RequestUsage[] {
    const principals = new Set([...this.#times.keys(), ...this.connections.keys()]);
    const rows = Array.from(principals, (name) => {
      const time = shiftTo(Math.floor(nowMs / windowMs), this.#times.get(name));
      const share = (time.previousMs + time.currentMs) / (windowMs + (nowMs % windowMs));
      return {
        principal: `User:${name}`,
        requestMs: Math.round(time.totalMs),
        requestPercentage: Math.round(share * 10_000) / 100,
        connections: this.connections.get(name)?.size ?? 0,
      };
    });
    rows.sort((a, b) => b.requestPercentage - a.requestPercentage || b.connections - a.connections);
    return rows.slice(0, count);
  }

  #sweep(window: number): void {
    if (window === this.#sweptWindow) return;
    this.#sweptWindow = window;
    for (const [name, time] of this.#times)
      if (window - time.window > idleWindows) this.#times.delete(name);
  }
}

function shiftTo(window: number, time: RequestTime | undefined): RequestTime {
  if (time?.window === window) return time;
  const previousMs = time?.window === window - 1 ? time.currentMs : 0;
  return { totalMs: time?.totalMs ?? 0, window, currentMs: 0, previousMs };
}
