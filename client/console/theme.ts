/** The colour theme. It follows the system setting until the user picks one. */
import { make, setAttribute, setText } from './dom.ts';

type Theme = 'system' | 'light' | 'dark';

const storageKey = 'highwater-theme';
const nextTheme: Readonly<Record<Theme, Theme>> = {
  system: 'light',
  light: 'dark',
  dark: 'system',
};
const labels: Readonly<Record<Theme, string>> = {
  system: 'Theme: system',
  light: 'Theme: light',
  dark: 'Theme: dark',
};

/** Creates a button that cycles through the themes. `onChange` lets canvas charts repaint. */
export function themeButton(onChange: () => void): HTMLElement {
  let theme = loadTheme();
  const button = make('button', { type: 'button', class: 'plain', id: 'theme' });
  const show = (): void => {
    setAttribute(document.documentElement, 'data-theme', theme === 'system' ? undefined : theme);
    setText(button, labels[theme]);
  };
  button.addEventListener('click', () => {
    theme = nextTheme[theme];
    localStorage.setItem(storageKey, theme);
    show();
    onChange();
  });
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', onChange);
  show();
  return button;
}

function loadTheme(): Theme {
  const saved = localStorage.getItem(storageKey);
  return saved === 'light' || saved === 'dark' ? saved : 'system';
}

/** Returns the current value of a CSS custom property. */
export function themeColour(name: string): string {
  return getComputedStyle(document.documentElement).getPropertyValue(name).trim();
}
