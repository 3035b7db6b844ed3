/**
 * Command output: tables by default, or one JSON value per line with `--json`. Results go to stdout
 * and everything else to stderr. Bigints never lose precision.
 */
export interface Output {
  readonly isJson: boolean;
  /** Terminal width, or undefined if stdout is not a terminal. */
  readonly columns: number | undefined;
  /** Prints a table, or one JSON object per row. */
  rows<R extends Row>(columns: readonly (keyof NoInfer<R> & string)[], rows: readonly R[]): void;
  /** Prints key-value lines, or one JSON object. */
  value(value: Row): void;
  /** Prints the outcome of a command: `sentence`, or `value` with `--json`. */
  result(sentence: string, value: Row): void;
  /** Prints a line of text. Does nothing with `--json`. */
  print(line: string): void;
  /** Writes raw bytes. Resolves when stdout can accept more. */
  write(bytes: Uint8Array | string): Promise<void>;
  /** Prints progress, a warning or an error to stderr. */
  note(line: string): void;
  /** Sets the status line below the notes, if stderr is a terminal. An empty string clears it. */
  status(line: string): void;
}

export type Cell = string | number | bigint | boolean | undefined | readonly Cell[];
export type Row = Readonly<Record<string, Cell>>;

/** The subset of `process.stdout` and `process.stderr` that is needed for output. */
export interface Sink {
  write(chunk: Uint8Array | string): boolean;
  once(event: 'drain' | 'error', listener: (error: Error) => void): unknown;
  /** Terminal width, if the sink is a terminal. */
  readonly columns?: number;
}

/** The reading end of stdout was closed. */
export class OutputClosed extends Error {
  override readonly name = 'OutputClosed';
}

const clearLine = '\r\u001b[K';

/** A socket that is closed with unread data gives ECONNRESET instead of EPIPE. */
const closedPipeCodes: readonly unknown[] = ['EPIPE', 'ECONNRESET'];

/**
 * Creates an `Output`. `onEnd` is called when stdout fails: with `OutputClosed` for a closed pipe,
 * otherwise with the system error, such as ENOSPC.
 */
export function createOutput(
  sinks: { readonly out: Sink; readonly err: Sink },
  isJson: boolean,
  onEnd: (reason: Error) => void = () => undefined,
): Output {
  const { out, err } = sinks;
  let status = '';
  let failure: Error | undefined;
  let wakeWriter: (() => void) | undefined;
  // Without a listener, the error event of a closed pipe would crash the process.
  out.once('error', (error) => {
    const { code } = error as { readonly code?: unknown };
    failure = closedPipeCodes.includes(code) ? new OutputClosed() : error;
    wakeWriter?.();
    onEnd(failure);
  });
  const throwIfFailed = (): void => {
    if (failure !== undefined) throw failure;
  };
  return {
    isJson,
    columns: out.columns,
    rows(columns, rows) {
      // Copying the row drops any custom `toJSON` method.
      if (isJson) for (const row of rows) out.write(`${toJson({ ...row })}\n`);
      else out.write(`${formatTable(columns, rows)}\n`);
    },
    value(value) {
      if (isJson) out.write(`${toJson(value)}\n`);
      else out.write(`${formatPairs(value)}\n`);
    },
    result(sentence, value) {
      out.write(`${isJson ? toJson(value) : sentence}\n`);
    },
    print(line) {
      if (!isJson) out.write(`${line}\n`);
    },
    async write(bytes) {
      throwIfFailed();
      if (out.write(bytes)) return;
      await new Promise<void>((resolve) => {
        wakeWriter = resolve;
        out.once('drain', () => resolve());
      });
      throwIfFailed();
    },
    note(line) {
      err.write(status === '' ? `${line}\n` : `${clearLine}${line}\n${status}`);
    },
    status(line) {
      if (err.columns === undefined || line === status) return;
      // Truncate, because a wrapped line cannot be overwritten.
      status = line.slice(0, err.columns - 1);
      err.write(`${clearLine}${status}`);
    },
  };
}

/** Formats a count with its noun: "1 record", "2 records". */
export function plural(count: number, singular: string, pluralForm = `${singular}s`): string {
  return `${count} ${count === 1 ? singular : pluralForm}`;
}

/** Serializes bigints as numbers if they are safe integers, and otherwise as strings. */
export function toJson(value: unknown): string {
  return JSON.stringify(value, (_key, inner: unknown) => {
    if (typeof inner !== 'bigint') return inner;
    const number = Number(inner);
    return Number.isSafeInteger(number) ? number : inner.toString();
  });
}

function formatCell(cell: Cell): string {
  if (cell === undefined || cell === '') return '-';
  if (Array.isArray(cell))
    return cell.length === 0 ? '-' : cell.map((item: Cell) => formatCell(item)).join(',');
  return String(cell);
}

function formatTable(columns: readonly string[], rows: readonly Row[]): string {
  const lines = [
    columns.map((column) => heading(column)),
    ...rows.map((row) => columns.map((column) => formatCell(row[column]))),
  ];
  const widths = columns.map((_, index) =>
    Math.max(...lines.map((line) => line[index]?.length ?? 0)),
  );
  return lines
    .map((line) =>
      line
        .map((cell, index) => cell.padEnd(widths[index] ?? 0))
        .join('  ')
        .trimEnd(),
    )
    .join('\n');
}

/** Derives a column heading from a JSON field name: `isActive` becomes IS-ACTIVE. */
function heading(column: string): string {
  return column.replaceAll(/[A-Z]/g, '-$&').toUpperCase();
}

function formatPairs(value: Row): string {
  const width = Math.max(...Object.keys(value).map((key) => key.length));
  return Object.entries(value)
    .map(([key, cell]) => `${key.padEnd(width)}  ${formatCell(cell)}`)
    .join('\n');
}
