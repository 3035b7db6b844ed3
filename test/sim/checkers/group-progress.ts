/**
 * Checks at-least-once delivery in a consumer group. No record is delivered before all earlier ones
 * were processed, and a newly assigned member never starts below an acknowledged commit.
 */
import { Violation } from '../world.ts';

export class GroupProgressChecker {
  readonly #group: string;
  /** Offset of the first unprocessed record, by `topic/partition`. */
  readonly #handled = new Map<string, number>();
  readonly #committed = new Map<string, number>();
  /** Lowest offset at which a member may start, by member and partition. */
  readonly #floors = new Map<string, number>();

  constructor(group: string) {
    this.#group = group;
  }

  handled(partitionKey: string): number {
    return this.#handled.get(partitionKey) ?? 0;
  }

  /** Records an acknowledged offset commit. */
  committed(partitionKey: string, to: number): void {
    this.#committed.set(partitionKey, Math.max(this.#committed.get(partitionKey) ?? 0, to));
  }

  /** Records an assignment. The member must resume from the committed offset. */
  assigned(memberId: string, partitionKey: string): void {
    this.#floors.set(`${memberId} ${partitionKey}`, this.#committed.get(partitionKey) ?? 0);
  }

  /** Records a delivery to a member. Returns the violation, if any. */
  delivered(memberId: string, partitionKey: string, offset: number): string | undefined {
    const handled = this.handled(partitionKey);
    if (offset > handled)
      return `${this.#group}: ${partitionKey} offset ${offset} was delivered, but ${handled} was not handled`;
    if (offset === handled) this.#handled.set(partitionKey, offset + 1);
    const floor = this.#floors.get(`${memberId} ${partitionKey}`) ?? 0;
    this.#floors.delete(`${memberId} ${partitionKey}`);
    if (offset < floor)
      return `${this.#group}: ${memberId} begins ${partitionKey} at ${offset}, committed was ${floor}`;
    return undefined;
  }

  /** Checks the offset that the coordinator holds at the end of the run. */
  checkFinalOffset(partitionKey: string, committed: number): void {
    const acknowledged = this.#committed.get(partitionKey) ?? 0;
    if (committed < acknowledged)
      throw new Violation(
        'group-progress',
        `${this.#group}: the committed offset of ${partitionKey} is ${committed}, but a commit of ${acknowledged} was acknowledged`,
      );
  }
}
