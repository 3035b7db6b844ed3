/** Keeps the user's choices in the browser. Some browsers deny that to a page that is opened from disk. */

export function loadPreference(name: string): string | undefined {
  try {
    return localStorage.getItem(`highwater-${name}`) ?? undefined;
  } catch {
    return undefined;
  }
}

export function savePreference(name: string, value: string): void {
  try {
    localStorage.setItem(`highwater-${name}`, value);
  } catch {
    // The choice then lasts until the page is closed.
  }
}
