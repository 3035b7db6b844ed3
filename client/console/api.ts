/** Questions to the node, with the reader's token where the node asks for one. */

const tokenKey = 'highwater-token';

/** The node refused, or could not be asked. */
export class AnswerError extends Error {
  override readonly name = 'AnswerError';
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** Kept for this window only. */
export function keepToken(token: string): void {
  sessionStorage.setItem(tokenKey, token);
}

export function hasToken(): boolean {
  return sessionStorage.getItem(tokenKey) !== null;
}

export function authorization(): Record<string, string> {
  const token = sessionStorage.getItem(tokenKey);
  return token === null ? {} : { authorization: `Bearer ${token}` };
}

interface Question {
  readonly method?: 'GET' | 'POST';
  readonly headers?: Readonly<Record<string, string>>;
  /** Aborted when nobody waits for the answer any more. */
  readonly signal?: AbortSignal;
}

/** Asks, and takes the answer for what the node says it is. */
export async function ask<Answer>(path: string, init: Question = {}): Promise<Answer> {
  const late = AbortSignal.timeout(10_000);
  let response: Response;
  try {
    response = await fetch(path, {
      ...init,
      headers: { ...authorization(), ...init.headers },
      signal: init.signal === undefined ? late : AbortSignal.any([late, init.signal]),
    });
  } catch {
    throw new AnswerError(0, 'the node does not answer');
  }
  if (!response.ok) throw await refusalIn(response);
  return (await response.json().catch(() => undefined)) as Answer;
}

/** In the words of the node, where it has some. */
export async function refusalIn(response: Response): Promise<AnswerError> {
  const answer: unknown = await response.json().catch(() => undefined);
  return new AnswerError(response.status, messageOf(answer, response.status));
}

function messageOf(answer: unknown, status: number): string {
  if (typeof answer === 'object' && answer !== null && 'message' in answer)
    return String(answer.message);
  return `the node answered with status ${status}`;
}
