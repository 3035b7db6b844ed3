/** Shows a record value as a folding tree if it is JSON, and otherwise as plain text. */
import { useMemo, useState } from 'preact/hooks';
import { plural } from '../core/format.ts';

/** Children render only when unfolded, this many at a time, so no value can freeze the page. */
const entriesPerStep = 100;

/** Keeps a number's digits, which a double would round in a 64-bit ID. */
class JsonNumber {
  readonly digits: string;

  constructor(digits: string) {
    this.digits = digits;
  }
}

export function ValueView({ text }: { readonly text: string }) {
  return useMemo(() => {
    const value = parse(text);
    return (
      <div class="value">
        {value === undefined ? text : <JsonNode label="" value={value} depth={0} />}
      </div>
    );
  }, [text]);
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text, (_key, value: unknown, context?: { source?: string }) =>
      typeof value === 'number' ? new JsonNumber(context?.source ?? String(value)) : value,
    );
  } catch {
    return undefined;
  }
}

function JsonNode({
  label,
  value,
  depth,
}: {
  readonly label: string;
  readonly value: unknown;
  readonly depth: number;
}) {
  const [isOpen, setOpen] = useState(depth < 2);
  const [limit, setLimit] = useState(entriesPerStep);
  if (typeof value !== 'object' || value === null || value instanceof JsonNumber)
    return (
      <div>
        {label}
        <span class={typeof value === 'string' ? 'json-string' : 'json-literal'}>
          {value instanceof JsonNumber ? value.digits : JSON.stringify(value)}
        </span>
      </div>
    );
  const entries: [string, unknown][] = Object.entries(value);
  const size = Array.isArray(value)
    ? `[${plural(entries.length, 'item')}]`
    : `{${plural(entries.length, 'field')}}`;
  return (
    <div>
      <button type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        {label}
        <span class="muted">{size}</span>
      </button>
      {isOpen && (
        <div class="json-children">
          {entries.slice(0, limit).map(([name, child]) => (
            <JsonNode key={name} label={`${name}: `} value={child} depth={depth + 1} />
          ))}
          {entries.length > limit && (
            <button type="button" onClick={() => setLimit(limit + entriesPerStep)}>
              Show more
            </button>
          )}
        </div>
      )}
    </div>
  );
}
