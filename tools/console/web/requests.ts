/** Hooks that connect components to HTTP requests. */
import { useEffect, useState } from 'preact/hooks';
import { describeError, fetchJson } from './api.ts';

export interface Resource<Data> {
  /** Undefined while loading and after a failure, so that old data never looks current. */
  readonly data?: Data | undefined;
  /** The response before `data`, for computing rates. */
  readonly previous?: Data | undefined;
  readonly error?: string;
  readonly reload: () => void;
}

/** Loads a JSON resource, and refreshes it while the tab is visible. */
export function useResource<Data>(path: string, refreshMs = 2_000): Resource<Data> {
  const [state, setState] = useState<Omit<Resource<Data>, 'reload'>>({});
  const [version, setVersion] = useState(0);
  useEffect(() => {
    const closed = new AbortController();
    const load = async (): Promise<void> => {
      if (closed.signal.aborted) return;
      const startMs = performance.now();
      if (!document.hidden)
        await fetchJson<Data>(path, closed.signal).then(
          (data) => setState((old) => ({ data, previous: old.data })),
          (error: unknown) => {
            if (!closed.signal.aborted) setState({ error: describeError(error) });
          },
        );
      // A slow response means a large or busy cluster, so ask less often.
      const backoffMs = Math.min(8_000, (performance.now() - startMs) * 5);
      setTimeout(() => void load(), Math.max(refreshMs, backoffMs));
    };
    void load();
    return () => closed.abort();
  }, [path, refreshMs, version]);
  return { ...state, reload: () => setVersion((old) => old + 1) };
}

/** Runs one user action at a time and keeps its error. */
export function useTask() {
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState('');
  const run = (task: () => Promise<unknown>): void => {
    if (isBusy) return;
    setBusy(true);
    setError('');
    void task()
      .catch((caught: unknown) => setError(describeError(caught)))
      .finally(() => setBusy(false));
  };
  return { isBusy, error, run };
}
