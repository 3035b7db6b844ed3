/**
 * Deletions of groups and commits that are done, by their request id. An earlier attempt of one may still be on its
 * way: it would be applied after its caller has had the answer and gone on (rule 6.11). No deadline tells it, since
 * that runs from its arrival.
 *
 * Lives in memory: such an attempt is on a connection to one process.
 */
import { limits } from '../../proto/model/limits.ts';
import { checkClientName } from './client-name.ts';

interface GroupRequest {
  readonly group: string;
  readonly requestId?: string | undefined;
}

export class DoneRequests {
  /** The oldest first. */
  readonly #keys = new Set<string>();

  /** Throws for an id that cannot be one. */
  has(request: GroupRequest): boolean {
    checkClientName('request id', request.requestId ?? '', 0);
    return this.#keys.has(keyOf(request));
  }

  add(request: GroupRequest): void {
    if ((request.requestId ?? '') === '') return;
    this.#keys.add(keyOf(request));
    const [oldest = ''] = this.#keys;
    if (this.#keys.size > limits.maxRememberedRequests) this.#keys.delete(oldest);
  }
}

/** With the group: who may change one group is not to keep another from changing. Neither has a line break. */
function keyOf({ group, requestId = '' }: GroupRequest): string {
  return `${group}\n${requestId}`;
}
