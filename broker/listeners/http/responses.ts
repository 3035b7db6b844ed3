/** Helpers for writing HTTP responses. */
import type { ServerResponse } from 'node:http';
import { HighwaterError } from '../../../proto/model/errors.ts';

export function sendText(response: ServerResponse, status: number, text: string): void {
  response.writeHead(status, { 'content-type': 'text/plain; charset=utf-8' }).end(text);
}

export function sendJson(response: ServerResponse, status: number, value: unknown): void {
  sendJsonBytes(response, status, Buffer.from(JSON.stringify(value)));
}

/** Sends JSON that is already encoded. */
export function sendJsonBytes(response: ServerResponse, status: number, json: Buffer): void {
  response
    .writeHead(status, {
      'content-type': 'application/json; charset=utf-8',
      'cache-control': 'no-store',
      'x-content-type-options': 'nosniff',
    })
    .end(json);
}

/** Sends an error as JSON, or aborts the response if it has already started. */
export function sendJsonError(response: ServerResponse, caught: unknown): void {
  const error = HighwaterError.from(caught);
  if (response.headersSent) response.destroy();
  else sendJson(response, toHttpStatus(error), { code: error.code, message: error.message });
}

export function toHttpStatus(error: HighwaterError): number {
  if (error.code === 'UNAUTHENTICATED') return 401;
  if (error.code === 'PERMISSION_DENIED') return 403;
  if (error.code === 'UNKNOWN_TOPIC' || error.code === 'UNKNOWN_PARTITION') return 404;
  return error.code.startsWith('INVALID') ? 400 : 503;
}

/** A signal that aborts when the response completes or the client disconnects. */
export function closeSignal(response: ServerResponse): AbortSignal {
  const closed = new AbortController();
  response.once('close', () => closed.abort());
  return closed.signal;
}
