/** The limits of one principal on each broker. An absent limit does not apply. */
export interface QuotaLimits {
  /** Writes above this rate are delayed. */
  readonly produceBytesPerSecond?: number | undefined;
  /** Reads above this rate are delayed. */
  readonly fetchBytesPerSecond?: number | undefined;
  /** The number of connections that may be open at once. */
  readonly connections?: number | undefined;
  /**
   * The share of each pool of state, such as groups or locks, that the principal may fill: 1 to 100.
   *
   * @defaultValue 50, or 100 without authentication
   */
  readonly statePercentage?: number | undefined;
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
  'statePercentage',
] as const;

export function hasLimits(quota: QuotaLimits): boolean {
  return quotaLimitNames.some((name) => quota[name] !== undefined);
}
