/** Durations and repeat counts for the comparison. */
export interface Plan {
  readonly isQuick: boolean;
  readonly rounds: number;
  readonly roundSeconds: number;
  readonly warmUpSeconds: number;
  /** Warm-up round limits. The first row gets more because the servers start cold. */
  readonly maxWarmUpRounds: { readonly first: number; readonly others: number };
  /** Failover trials per system. Each SIGSTOP trial takes Kafka about a minute. */
  readonly faults: { readonly SIGKILL: number; readonly SIGSTOP: number };
  readonly consumeRecords: number;
  readonly halfLoadSeconds: number;
}

export function createPlan(isQuick: boolean): Plan {
  return isQuick
    ? {
        isQuick,
        rounds: 3,
        roundSeconds: 1.5,
        warmUpSeconds: 1,
        maxWarmUpRounds: { first: 5, others: 1 },
        faults: { SIGKILL: 2, SIGSTOP: 1 },
        consumeRecords: 300_000,
        halfLoadSeconds: 4,
      }
    : {
        isQuick,
        rounds: 5,
        roundSeconds: 6,
        warmUpSeconds: 4,
        maxWarmUpRounds: { first: 12, others: 2 },
        faults: { SIGKILL: 10, SIGSTOP: 4 },
        consumeRecords: 1_500_000,
        halfLoadSeconds: 30,
      };
}
