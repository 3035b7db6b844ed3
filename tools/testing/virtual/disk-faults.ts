/**
 * Fault injection for in-memory disks and key-value stores. A rule pairs a predicate, which selects
 * operations, with an effect.
 */
export type FileOperationKind =
  | 'open'
  | 'list'
  | 'stat'
  | 'make-directory'
  | 'rename'
  | 'remove'
  | 'sync-directory'
  | 'free-bytes'
  | 'lock'
  | 'read'
  | 'write'
  | 'sync'
  | 'truncate'
  | 'size'
  | 'close'
  | 'commit';

export interface FileOperation {
  readonly kind: FileOperationKind;
  /** The file or directory; for a commit the directory of the store. */
  readonly path: string;
  /** Bytes to read or write; 0 for the other kinds. */
  readonly bytes: number;
  /** Where a read begins. */
  readonly position?: number;
}

/** Selects operations. Called once per operation, in order, so it can keep a count. */
export type FaultPredicate = (operation: FileOperation) => boolean;

/**
 * - `fail`: rejects with `errno` and has no effect.
 * - `short`: a read or write transfers at most `bytes`.
 * - `slow`: adds `ms` of latency on the process's clock.
 * - `hang`: blocks until the rule is removed.
 * - `skip`: reports success but has no effect, like a disk that lies about flushing.
 */
export type FaultEffect =
  | { readonly kind: 'fail'; readonly errno: string }
  | { readonly kind: 'short'; readonly bytes: number }
  | { readonly kind: 'slow'; readonly ms: number }
  | { readonly kind: 'hang' }
  | { readonly kind: 'skip' };

export interface FaultRule {
  /** How many operations the rule has hit. */
  readonly hitCount: number;
  /** Removes the rule and resumes the operations that it blocked. */
  remove(): void;
}

interface ActiveRule {
  readonly predicate: FaultPredicate;
  readonly effect: FaultEffect;
  readonly released: Promise<void>;
  readonly release: () => void;
  hitCount: number;
}

/** The combined effect of all rules that match an operation. */
export interface CombinedFault {
  readonly waitFor: readonly Promise<void>[];
  readonly delayMs: number;
  readonly errno: string | undefined;
  readonly maxBytes: number;
  readonly isSkipped: boolean;
}

const noFault: CombinedFault = {
  waitFor: [],
  delayMs: 0,
  errno: undefined,
  maxBytes: Number.POSITIVE_INFINITY,
  isSkipped: false,
};

export class DiskFaults {
  readonly #rules = new Set<ActiveRule>();

  get isEmpty(): boolean {
    return this.#rules.size === 0;
  }

  add(predicate: FaultPredicate, effect: FaultEffect): FaultRule {
    const { promise: released, resolve: release } = Promise.withResolvers<void>();
    const rule: ActiveRule = { predicate, effect, released, release, hitCount: 0 };
    this.#rules.add(rule);
    return {
      get hitCount() {
        return rule.hitCount;
      },
      remove: () => {
        this.#rules.delete(rule);
        rule.release();
      },
    };
  }

  /** Ends all faults. */
  clear(): void {
    for (const rule of this.#rules) rule.release();
    this.#rules.clear();
  }

  /** Evaluates every rule for an operation that is about to start. */
  match(operation: FileOperation): CombinedFault {
    let fault = noFault;
    for (const rule of this.#rules) {
      if (!rule.predicate(operation)) continue;
      rule.hitCount++;
      fault = combine(fault, rule);
    }
    return fault;
  }
}

function combine(fault: CombinedFault, { effect, released }: ActiveRule): CombinedFault {
  switch (effect.kind) {
    case 'fail':
      return { ...fault, errno: fault.errno ?? effect.errno };
    case 'short':
      return { ...fault, maxBytes: Math.min(fault.maxBytes, effect.bytes) };
    case 'slow':
      return { ...fault, delayMs: fault.delayMs + effect.ms };
    case 'hang':
      return { ...fault, waitFor: [...fault.waitFor, released] };
    case 'skip':
      return { ...fault, isSkipped: true };
  }
}
