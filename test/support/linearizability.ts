/**
 * A linearizability checker for read/write registers, using Wing and Gong's search with Lowe's
 * memoization. Linearizability is compositional, so each register is checked separately.
 *
 * An operation that never completed may take effect at any time after its invocation, or never.
 */

export interface RegisterOperation {
  readonly register: string;
  readonly kind: 'read' | 'write';
  /** The value written or read. Undefined if the register had never been written. */
  readonly value: string | undefined;
  readonly invokedAt: number;
  /** Undefined if the outcome is unknown. */
  readonly completedAt: number | undefined;
}

export type LinearizabilityVerdict =
  | { readonly kind: 'linearizable' }
  | { readonly kind: 'violated'; readonly register: string }
  /** The search reached its state limit. This is not a pass. */
  | { readonly kind: 'unknown'; readonly register: string };

const maxStates = 2_000_000;

/** Returns the verdict for the first register that does not pass, if any. */
export function checkRegisters(operations: readonly RegisterOperation[]): LinearizabilityVerdict {
  for (const [register, history] of byRegister(operations)) {
    const verdict = checkRegister(history);
    if (verdict !== 'linearizable') return { kind: verdict, register };
  }
  return { kind: 'linearizable' };
}

function byRegister(
  operations: readonly RegisterOperation[],
): ReadonlyMap<string, readonly RegisterOperation[]> {
  const registers = new Map<string, RegisterOperation[]>();
  for (const operation of operations) {
    // An incomplete read constrains nothing.
    if (operation.kind === 'read' && operation.completedAt === undefined) continue;
    const history = registers.get(operation.register);
    if (history === undefined) registers.set(operation.register, [operation]);
    else history.push(operation);
  }
  return registers;
}

/** The operations linearized so far, and the resulting register value. */
interface SearchState {
  /** All operations before this index, in invocation order, are linearized. */
  readonly from: number;
  /** Sorted indexes of the later operations that are also linearized. */
  readonly ahead: readonly number[];
  readonly value: string | undefined;
}

function checkRegister(operations: readonly RegisterOperation[]): LinearizabilityVerdict['kind'] {
  const sorted = [...operations].sort((a, b) => a.invokedAt - b.invokedAt);
  const seen = new Set<string>();
  const open: SearchState[] = [{ from: 0, ahead: [], value: undefined }];
  for (let state = open.pop(); state !== undefined; state = open.pop()) {
    const candidates = nextCandidates(sorted, state);
    if (candidates === 'done') return 'linearizable';
    // Push in reverse, so that the earliest candidate is explored first.
    for (const index of candidates.reverse()) {
      const next = linearize(sorted, state, index);
      const key = `${next.from}|${next.ahead.join(',')}|${next.value ?? ''}`;
      if (seen.has(key)) continue;
      seen.add(key);
      open.push(next);
    }
    if (seen.size > maxStates) return 'unknown';
  }
  return 'violated';
}

/**
 * Returns the operations that can be linearized next: those invoked before the earliest pending
 * completion. A matching read is returned alone, because taking it never rules out a solution.
 */
function nextCandidates(
  sorted: readonly RegisterOperation[],
  { from, ahead, value }: SearchState,
): number[] | 'done' {
  const linearized = new Set(ahead);
  let firstCompletion = Number.POSITIVE_INFINITY;
  let isDone = true;
  const pending: number[] = [];
  for (let index = from; index < sorted.length; index++) {
    const operation = sorted[index];
    if (operation === undefined || operation.invokedAt > firstCompletion) break;
    if (linearized.has(index)) continue;
    pending.push(index);
    if (operation.completedAt === undefined) continue;
    isDone = false;
    firstCompletion = Math.min(firstCompletion, operation.completedAt);
  }
  if (isDone) return 'done';
  const candidates = pending.filter((index) => {
    const operation = sorted[index];
    if (operation === undefined || operation.invokedAt > firstCompletion) return false;
    return operation.kind === 'write' || operation.value === value;
  });
  const read = candidates.find((index) => sorted[index]?.kind === 'read');
  return read === undefined ? candidates : [read];
}

function linearize(
  sorted: readonly RegisterOperation[],
  state: SearchState,
  index: number,
): SearchState {
  const operation = sorted[index];
  const ahead = new Set([...state.ahead, index]);
  let { from } = state;
  while (ahead.delete(from)) from++;
  return {
    from,
    ahead: [...ahead].sort((a, b) => a - b),
    value: operation?.kind === 'write' ? operation.value : state.value,
  };
}
