/** The limits of one principal on each broker. An absent limit does not apply. */
export interface QuotaLimits {
  /** Writes above this rate are delayed. */
  readonly produceBytesPerSecond?: number | undefined;
  /** Reads above this rate are delayed. */
  readonly fetchBytesPerSecond?: number | undefined;
  /** Requests are delayed while they use more than this percentage of the event loop. May be a fraction. */
  readonly requestPercentage?: number | undefined;
  /** The number of connections that may be open at once. */
  readonly connections?: number | undefined;
  /**
   * The share of each pool of state, such as groups or locks, that the principal may fill: 1 to 100.
   *
   * @defaultValue 50, or 100 without authentication
   */
  readonly statePercentage?: number | undefined;
}

/** What one principal's requests use on one broker. */
export interface RequestUsage {
  /** `User:NAME`. */
  readonly principal: string;
  /** Its share of the event loop in the last 5 to 10 seconds. */
  readonly requestPercentage: number;
  /** Its total time on the event loop. Ten idle minutes can reset it. */
  readonly requestMs: number;
  /** Its open connections. */
  readonly connections: number;
}

/** A principal with its limits. */
export interface Quota extends QuotaLimits {
  /** `User:NAME`, or `User:*` for the limits of each principal that has none of its own. */
  readonly principal: string;
}

export const quotaLimitNames = [
  'produceBytesPerSecond',
  'fetchBytesPerSecond',
  'connections',
  'requestPercentage',
  'statePercentage',
] as const;

export function hasLimits(quota: QuotaLimits): boolean {
  return quotaLimitNames.some((name) => quota[name] !== undefined);
}
