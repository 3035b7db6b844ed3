/** A labelled list of choices whose value belongs to the run, so that it follows the playhead. */

interface Props<Value> {
  readonly label: string;
  readonly hint?: string | undefined;
  readonly value: Value;
  readonly options: readonly Value[];
  readonly describe?: (value: Value) => string;
  readonly onChange: (value: Value) => void;
}

export function Select<Value>(props: Props<Value>) {
  const { label, hint, value, describe = String, onChange } = props;
  // A scenario from a file may have a value that the page does not offer.
  const options = props.options.includes(value) ? props.options : [...props.options, value];
  return (
    <label class="select">
      <span>{label}</span>
      <select
        aria-label={label}
        value={options.indexOf(value)}
        onInput={(event) => onChange(options[event.currentTarget.selectedIndex] as Value)}
      >
        {options.map((option, index) => (
          <option key={index} value={index}>
            {describe(option)}
          </option>
        ))}
      </select>
      {hint && <small class="muted">{hint}</small>}
    </label>
  );
}
