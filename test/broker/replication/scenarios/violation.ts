/** Thrown when a test finds a broken invariant. */
export class Violation extends Error {
  override readonly name = 'Violation';
}
