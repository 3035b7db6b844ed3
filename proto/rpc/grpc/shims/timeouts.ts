/**
 * Treats timeouts that are too long for grpc-js as no timeout. Its server truncates them to 32
 * bits, which ends the call at an arbitrary time. Its client throws an uncatchable error if the
 * value does not fit in the header.
 */

/** 24 days, just below the limit of a Node timer. */
export const maxTimeoutMs = 24 * 24 * 3_600_000;

const timeoutHeader = 'grpc-timeout';
/** Smaller units cannot exceed the limit: eight digits of milliseconds are about a day. */
const unitsMs: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000 };

/** Removes an oversized timeout from the request headers before grpc-js reads them. */
export function dropOversizedTimeout(headers: Record<string, unknown>): void {
  const [, count, unit = ''] = /^(\d{1,8})([HMS])$/.exec(String(headers[timeoutHeader])) ?? [];
  if (Number(count) * (unitsMs[unit] ?? 0) > maxTimeoutMs) delete headers[timeoutHeader];
}
