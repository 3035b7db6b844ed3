/**
 * When a quiet log comes to rest. That, and the waking behind it, costs several flushes and commits: a hundred times
 * as much as an append. Where thousands of logs get a batch every few seconds, nearly every batch would pay for it. So
 * the more logs are awake, the longer each one stays so.
 *
 * In the long run about `restsPerRound` logs come to rest in a round at most, as long as all may be awake.
 */

const restsPerRound = 250;

/** What a round of checkpoints knows. */
export interface UnloadInput {
  /** Rounds in a row that found the log unchanged, this one included. */
  readonly quietRounds: number;
  /** Logs that are awake, this one included. */
  readonly loadedLogs: number;
  /** Each holds a file open. */
  readonly maxLoadedLogs: number;
}

export function shouldUnload({
  quietRounds,
  loadedLogs: awake,
  maxLoadedLogs: awakeMax,
}: UnloadInput): boolean {
  if (quietRounds === 0) return false;
  return awake > awakeMax || quietRounds * restsPerRound >= awake;
}
