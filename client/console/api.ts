/**
 * HTTP requests to the node that serves the console, with the user's bearer token if one is set.
 */

const tokenKey = 'highwater-token';

/** A failed request. `status` is 0 if no response arrived. */
export class ApiError extends Error {
  override readonly name = 'ApiError';
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** Stores the token for this browser tab only. */
export function saveToken(token: string): void {
  sessionStorage.setItem(tokenKey, token);
}

export function hasToken(): boolean {
  return sessionStorage.getItem(tokenKey) !== null;
}

export function authHeaders(): Record<string, string> {
  const token = sessionStorage.getItem(tokenKey);
  return token === null ? {} : { authorization: `Bearer ${token}` };
}

interface RequestOptions {
  readonly method?: 'GET' | 'POST';
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
}

/** Requests a JSON resource. The response is trusted to have type `Body` and is not validated. */
export async function fetchJson<Body>(path: string, init: RequestOptions = {}): Promise<Body> {
  const timeout = AbortSignal.timeout(10_000);
  let response: Response;
  try {
    response = await fetch(path, {
      ...init,
      headers: { ...authHeaders(), ...init.headers },
      signal: init.signal === undefined ? timeout : AbortSignal.any([timeout, init.signal]),
    });
  } catch {
    throw new ApiError(0, 'the node did not respond');
  }
  if (!response.ok) throw await readError(response);
  return (await response.json().catch(() => undefined)) as Body;
}

/** Converts an error response, using the node's message if the body has one. */
export async function readError(response: Response): Promise<ApiError> {
  const body: unknown = await response.json().catch(() => undefined);
  return new ApiError(response.status, errorMessage(body, response.status));
}

function errorMessage(body: unknown, status: number): string {
  if (typeof body === 'object' && body !== null && 'message' in body) return String(body.message);
  return `the node responded with HTTP status ${status}`;
}
