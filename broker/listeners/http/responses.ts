/** Helpers for writing HTTP responses. */
import type { ServerResponse } from 'node:http';
import { errorTable, type GrpcStatusName, HighwaterError } from '../../../proto/model/errors.ts';

/** API responses hold record contents, so they must not be cached, rendered or embedded. */
export const apiHeaders = {
  'cache-control': 'no-store',
  'x-content-type-options': 'nosniff',
  'content-security-policy': "default-src 'none'; sandbox",
  'cross-origin-resource-policy': 'same-origin',
};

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
      ...apiHeaders,
    })
    .end(json);
}

/** Sends an error as JSON, or aborts the response if it has already started. */
export function sendJsonError(response: ServerResponse, caught: unknown): void {
  const error = HighwaterError.from(caught);
  if (response.headersSent) response.destroy();
  else sendJson(response, toHttpStatus(error), { code: error.code, message: error.message });
}

/** The errors that are the request's fault, by their status in gRPC. */
const clientErrors: Partial<Record<GrpcStatusName, number>> = {
  INVALID_ARGUMENT: 400,
  OUT_OF_RANGE: 400,
  UNAUTHENTICATED: 401,
  PERMISSION_DENIED: 403,
  NOT_FOUND: 404,
  ALREADY_EXISTS: 409,
};

export function toHttpStatus({ code }: HighwaterError): number {
  return clientErrors[errorTable[code].status] ?? (code.startsWith('INVALID') ? 400 : 503);
}

/** A signal that aborts when the response completes or the client disconnects. */
export function closeSignal(response: ServerResponse): AbortSignal {
  const closed = new AbortController();
  response.once('close', () => closed.abort());
  return closed.signal;
}

/** Sends untrusted bytes, which a browser must never interpret. */
export function sendDownload(response: ServerResponse, bytes: Buffer): void {
  response
    .writeHead(200, {
      ...apiHeaders,
      'content-type': 'application/octet-stream',
      'content-disposition': 'attachment',
    })
    .end(bytes);
}
