/**
 * Rights that change while a node runs. Whatever stays open knows its principal from its beginning on; it is
 * judged again when the rights change and not for each message, so a batch pays nothing for this.
 */
import {
  type Authorizer,
  type Credentials,
  type Operation,
  type Principal,
  permissionsKey,
  type Resource,
} from './authorizer.ts';

interface Watch {
  readonly caller: Credentials;
  readonly rights: string | undefined;
  readonly onChanged: () => void;
}

export class ChangingAuthorizer implements Authorizer {
  readonly #watches = new Set<Watch>();
  #current: Authorizer;

  constructor(first: Authorizer) {
    this.#current = first;
  }

  authenticate(caller: Credentials): Principal {
    return this.#current.authenticate(caller);
  }

  authorize(principal: Principal, operation: Operation, resource: Resource): void {
    this.#current.authorize(principal, operation, resource);
  }

  watch(caller: Credentials, onChanged: () => void): () => void {
    const watch = { caller, rights: this.#rightsOf(caller), onChanged };
    this.#watches.add(watch);
    return () => this.#watches.delete(watch);
  }

  /** This one decides from here on; the watches of all whom it sees otherwise are told. */
  replace(next: Authorizer): void {
    this.#current = next;
    for (const watch of this.#watches) {
      if (this.#rightsOf(watch.caller) === watch.rights) continue;
      this.#watches.delete(watch);
      watch.onChanged();
    }
  }

  /** Undefined for a stranger. */
  #rightsOf(caller: Credentials): string | undefined {
    try {
      return permissionsKey(this.authenticate(caller));
    } catch {
      return undefined;
    }
  }
}
