/**
 * Signals a bug. In-memory state can no longer be trusted, so the process exits and recovers
 * through normal start-up. Never catch this error in order to continue.
 */
export class InvariantViolation extends Error {
  override readonly name = 'InvariantViolation';
  /** The condition that should have held. */
  readonly description: string;

  constructor(description: string) {
    super(`invariant violated; this must hold: ${description}`);
    this.description = description;
  }
}

/** Asserts `condition`. The description states what must hold, not what went wrong. */
export function invariant(condition: boolean, description: string): asserts condition {
  if (!condition) throw new InvariantViolation(description);
}
