/** Routes live in the URL hash, as in `#/records/orders/0?from=12`. */
import { type Fields, withQuery } from './api.ts';

export function currentRoute() {
  const [path = '', query = ''] = location.hash.replace(/^#\/?/, '').split('?');
  const [kind = '', name = '', detail = ''] = path.split('/').map(decode);
  return { path, kind, name, detail, query: new URLSearchParams(query) };
}

export function href(...segments: readonly (string | number)[]): string {
  return `#/${segments
    .filter((segment) => segment !== '')
    .map(encodeURIComponent)
    .join('/')}`;
}

export function queryValue(name: string): string {
  return currentRoute().query.get(name) ?? '';
}

/** Changes query parameters without adding a history entry. An empty value removes one. */
export function setQuery(fields: Fields): void {
  const { path, query } = currentRoute();
  history.replaceState(
    null,
    '',
    withQuery(`#/${path}`, { ...Object.fromEntries(query), ...fields }),
  );
  dispatchEvent(new HashChangeEvent('hashchange'));
}

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}
