/** How hard a generator process worked during a load. */
export interface Effort {
  /** User and system time of all its threads. */
  readonly cpuSeconds: number;
  /** The share of the time in which its event loop was not waiting. Near 1, the process was the limit. */
  readonly busyShare: number;
}

/** Returns a function that reports the effort since this call. */
export function measureEffort(): () => Effort {
  const cpuBefore = process.cpuUsage();
  const loopBefore = performance.eventLoopUtilization();
  return () => {
    const { user, system } = process.cpuUsage(cpuBefore);
    const busyShare = performance.eventLoopUtilization(loopBefore).utilization || 0;
    return { cpuSeconds: (user + system) / 1e6, busyShare };
  };
}
