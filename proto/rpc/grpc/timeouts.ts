/**
 * Timeouts that grpc-js cannot keep count as none. Its server cuts them to 32 bits, which ends a call at once or at any
 * time; its client throws, where nobody can catch it, at one that no header can tell.
 */

/** 24 days: a little less than a timer of Node holds. */
export const timeoutMsMax = 24 * 24 * 3_600_000;

const timeoutHeader = 'grpc-timeout';
/** Eight digits of a smaller unit are a day at most. */
const unitsMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000 };

/** Takes such a timeout out of the headers of a call, before the library reads them. */
export function dropFarTimeout(headers: Record<string, unknown>): void {
  const [, count, unit = ''] = /^(\d{1,8})([HMS])$/.exec(String(headers[timeoutHeader])) ?? [];
  if (Number(count) * (unitsMs[unit] ?? 0) > timeoutMsMax) delete headers[timeoutHeader];
}
