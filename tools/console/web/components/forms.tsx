/** Form controls, and the dialog through which every change to the cluster is made. */
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { useTask } from '../requests.ts';
import { queryValue, setQuery } from '../route.ts';
import { store } from '../store.ts';
import { type Parent, Problem } from './layout.tsx';

export type FormValues = Readonly<Record<string, string>>;

export function formValues(form: HTMLFormElement): FormValues {
  return Object.fromEntries(new FormData(form)) as FormValues;
}

interface ActionProps extends Parent {
  /** The label of the button that opens the dialog. */
  readonly label: string;
  readonly title?: string;
  readonly confirm: string;
  readonly kind?: 'primary' | 'danger';
  /** Resolves to a confirmation, or to undefined to keep the dialog open. */
  readonly submit: (values: FormValues) => Promise<string | undefined>;
  /** Called when a field changes or the dialog closes. */
  readonly onEdit?: () => void;
}

/** A button that opens a form in a modal dialog. It is disabled in a read-only console. */
export function Action(props: ActionProps) {
  const [isOpen, setOpen] = useState(false);
  const reason = store.session?.readOnlyReason ?? undefined;
  const onClose = (): void => {
    setOpen(false);
    props.onEdit?.();
  };
  return (
    <>
      <button
        type="button"
        class={props.kind}
        disabled={reason !== undefined}
        title={reason}
        onClick={() => setOpen(true)}
      >
        {props.label}
      </button>
      {isOpen && <Dialog {...props} onClose={onClose} />}
    </>
  );
}

function Dialog(props: ActionProps & { readonly onClose: () => void }) {
  const { title = props.label } = props;
  const dialog = useRef<HTMLDialogElement>(null);
  const { isBusy, error, run } = useTask();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const submit = async (form: HTMLFormElement): Promise<void> => {
    const notice = await props.submit(formValues(form));
    if (notice === undefined) return;
    dialog.current?.close();
    store.notify(notice);
  };
  return (
    <dialog ref={dialog} aria-label={title} onClose={props.onClose}>
      <form
        onInput={props.onEdit}
        onSubmit={(event) => {
          event.preventDefault();
          run(() => submit(event.currentTarget));
        }}
      >
        <h2>{title}</h2>
        <fieldset disabled={isBusy}>{props.children}</fieldset>
        <Problem text={error} />
        <div class="actions">
          <button type="button" onClick={() => dialog.current?.close()}>
            Cancel
          </button>
          <button type="submit" class={props.kind ?? 'primary'} aria-busy={isBusy}>
            {props.confirm}
          </button>
        </div>
      </form>
    </dialog>
  );
}

export function Field({
  label,
  hint,
  children,
}: Parent & { readonly label: string; readonly hint?: string }) {
  return (
    <label class="form-field">
      <span>{label}</span>
      {children}
      {hint && <small class="muted">{hint}</small>}
    </label>
  );
}

/** A search box whose text is kept in the URL as `filter`. */
export function Filter({ label }: { readonly label: string }) {
  return (
    <input
      id="filter"
      type="search"
      placeholder={label}
      aria-label={label}
      value={queryValue('filter')}
      onInput={(event) => setQuery({ filter: event.currentTarget.value })}
    />
  );
}

/** Returns a predicate for the text in the page's `Filter`. */
export function currentFilter(): (text: string) => boolean {
  const wanted = queryValue('filter').trim().toLowerCase();
  return (text) => wanted === '' || text.toLowerCase().includes(wanted);
}

/** A checkbox whose state is kept in the URL. */
export function Toggle({ name, label }: { readonly name: string; readonly label: string }) {
  return (
    <label class="check">
      <input
        type="checkbox"
        checked={queryValue(name) !== ''}
        onClick={(event) => setQuery({ [name]: event.currentTarget.checked ? 1 : '' })}
      />{' '}
      {label}
    </label>
  );
}

interface ChoiceProps {
  readonly name: string;
  readonly options: readonly (readonly [value: string, label: string])[];
  readonly initial: string;
  readonly onChange?: (value: string) => void;
}

export function Choice({ name, options, initial, onChange }: ChoiceProps) {
  const [chosen, setChosen] = useState(initial);
  const choose = (value: string): void => {
    setChosen(value);
    onChange?.(value);
  };
  return (
    <select name={name} value={chosen} onInput={(event) => choose(event.currentTarget.value)}>
      {options.map(([value, label]) => (
        <option key={value} value={value}>
          {label}
        </option>
      ))}
    </select>
  );
}

const starts = [
  ['latest', 'Newest'],
  ['earliest', 'Oldest'],
  ['offset', 'Offset'],
  ['time', 'Time'],
] as const;

/** Fields for a position in a log: `earliest`, `latest`, an offset, or `@` and epoch milliseconds. */
export function PositionFields({
  label,
  initial,
}: {
  readonly label: string;
  readonly initial: string;
}) {
  const offset = /^\d+$/.test(initial) ? initial : '';
  const time = /^@\d{1,14}$/.test(initial) ? localTime(Number(initial.slice(1))) : '';
  const [start, setStart] = useState(offset ? 'offset' : time ? 'time' : initial);
  return (
    <>
      <Field label={label}>
        <Choice name="start" options={starts} initial={start} onChange={setStart} />
      </Field>
      {start === 'offset' && (
        <Field label="Offset">
          <input name="offset" type="number" min={0} required defaultValue={offset} />
        </Field>
      )}
      {start === 'time' && (
        <Field label="Local time">
          <input name="time" type="datetime-local" step={1} required defaultValue={time} />
        </Field>
      )}
    </>
  );
}

/** Reads the position from a form with `PositionFields`. */
export function readPosition({ start = 'latest', offset, time }: FormValues): string {
  return time === undefined ? (offset ?? start) : `@${Date.parse(time)}`;
}

function localTime(ms: number): string {
  return new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
}
