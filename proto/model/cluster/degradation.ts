/** Why the cluster may route around a broker that is alive, in order of precedence. */
export const degradationCauses = ['full-disk', 'slow-disk', 'restarting', 'flapping'] as const;

const reasons = new Map([
  ['slow-disk', "its disk is far slower than the other brokers' disks"],
  ['full-disk', 'its disk is full'],
  ['restarting', 'it keeps restarting'],
  ['flapping', 'it keeps losing its lease'],
]);

/** Explains a cause for events and health checks. One from a newer version is returned as it is. */
export function describeDegradation(cause: string): string {
  return reasons.get(cause) ?? cause;
}
