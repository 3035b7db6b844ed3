/** Switches between the system's theme and the light and dark ones. */
import { useLayoutEffect, useState } from 'preact/hooks';
import { loadPreference, savePreference } from '../preferences.ts';

const themes = ['system', 'light', 'dark'];

export function ThemeButton() {
  const [theme, setTheme] = useState(() => loadPreference('theme') ?? 'system');
  useLayoutEffect(() => {
    document.documentElement.dataset['theme'] = theme;
    savePreference('theme', theme);
  }, [theme]);
  const next = themes[themes.indexOf(theme) + 1] ?? 'system';
  return (
    <button type="button" class="plain" onClick={() => setTheme(next)}>
      Theme: {theme}
    </button>
  );
}
