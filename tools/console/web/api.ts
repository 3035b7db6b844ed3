/** HTTP requests to the node that serves the console, with the user's credentials if there are any. */

const authorizationKey = 'highwater-authorization';
const timeoutMs = 15_000;

/** A failed request. `status` is 0 if no response arrived. */
export class ApiError extends Error {
  override readonly name = 'ApiError';
  readonly status: number;
  readonly code: string;

  constructor(status: number, code: string, message: string) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

export type Fields = Readonly<Record<string, string | number>>;

/** Credentials are stored for this browser tab only. */
export function saveToken(token: string): void {
  sessionStorage.setItem(authorizationKey, `Bearer ${token}`);
}

export function savePassword(user: string, password: string): void {
  const bytes = new TextEncoder().encode(`${user}:${password}`);
  sessionStorage.setItem(authorizationKey, `Basic ${btoa(String.fromCodePoint(...bytes))}`);
}

export function forgetCredentials(): void {
  sessionStorage.removeItem(authorizationKey);
}

/** The kind of credentials that are stored, if any. */
export function savedCredentials(): 'token' | 'password' | undefined {
  const authorization = sessionStorage.getItem(authorizationKey);
  if (authorization === null) return undefined;
  return authorization.startsWith('Basic') ? 'password' : 'token';
}

export function authHeaders(): Record<string, string> {
  const authorization = sessionStorage.getItem(authorizationKey);
  return authorization === null ? {} : { authorization };
}

/** Adds the fields that are not empty as a query string. */
export function withQuery(path: string, fields: Fields): string {
  const query = toParams(Object.entries(fields).filter(([, value]) => value !== '')).toString();
  return query === '' ? path : `${path}?${query}`;
}

/** Requests a JSON resource. The response is trusted to have type `Body` and is not validated. */
export async function fetchJson<Body>(path: string, signal?: AbortSignal): Promise<Body> {
  return (await (await send(path, { headers: authHeaders() }, signal)).json()) as Body;
}

export async function fetchBlob(path: string): Promise<Blob> {
  return (await send(path, { headers: authHeaders() })).blob();
}

/** Requests a change. Other sites cannot send the custom header, so it proves the origin. */
export async function post<Body>(path: string, fields: Fields = {}): Promise<Body> {
  const headers = { ...authHeaders(), 'x-highwater-control': '1' };
  const body = toParams(Object.entries(fields));
  return (await (await send(path, { method: 'POST', headers, body })).json()) as Body;
}

function toParams(entries: readonly [string, string | number][]): URLSearchParams {
  return new URLSearchParams(entries.map(([name, value]) => [name, String(value)]));
}

async function send(path: string, init: RequestInit, cancel?: AbortSignal): Promise<Response> {
  const timeout = AbortSignal.timeout(timeoutMs);
  const signal = cancel === undefined ? timeout : AbortSignal.any([timeout, cancel]);
  const response = await fetch(path, { ...init, signal }).catch(() => {
    const hint = init.method === 'POST' ? '; the change may still have been made' : '';
    throw new ApiError(0, 'CONNECTION_LOST', `the node did not respond${hint}`);
  });
  if (!response.ok) throw await readError(response);
  return response;
}

/** Converts an error response, using the node's message if the body has one. */
export async function readError(response: Response): Promise<ApiError> {
  const { status } = response;
  const body = (await response.json().catch(() => ({}))) as { code?: string; message?: string };
  return new ApiError(
    status,
    body.code ?? 'UNAVAILABLE',
    body.message ?? `the node responded with HTTP status ${status}`,
  );
}

export function describeError(error: unknown): string {
  if (error instanceof ApiError) return `${error.message} (${error.code})`;
  return error instanceof Error ? error.message : String(error);
}
