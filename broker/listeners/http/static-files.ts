/**
 * Serves the web console's bundled page, script and styles. They are read
 * into memory once, so no request path ever reaches the file system.
 */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { extname, join } from 'node:path';
import { consoleGuides } from '../../../proto/console/guides.ts';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { sendText } from './responses.ts';

interface StaticFile {
  readonly contentType: string;
  readonly bytes: Buffer;
  readonly etag: string;
}

const contentTypes: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.md': 'text/plain; charset=utf-8',
  '.svg': 'image/svg+xml',
};

/** The page may only load from and connect to its own origin, and may not be framed. */
const contentSecurityPolicy = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self' data:",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "require-trusted-types-for 'script'",
  "frame-ancestors 'none'",
].join('; ');

const commonHeaders = {
  'content-security-policy': contentSecurityPolicy,
  'x-content-type-options': 'nosniff',
  'referrer-policy': 'no-referrer',
  'cross-origin-resource-policy': 'same-origin',
  'cache-control': 'no-cache',
};

let filesByPath: ReadonlyMap<string, StaticFile> | undefined;

export function sendConsoleFile(
  path: string,
  request: IncomingMessage,
  response: ServerResponse,
): void {
  filesByPath ??= readFiles();
  const file = filesByPath.get(path === '/' ? '/console/index.html' : path);
  if (file === undefined) {
    const isBuilt = filesByPath.has('/console/app.js');
    const text = isBuilt ? 'not found' : 'the web console is not built; run "npm run build"';
    return sendText(response, 404, `${text}\n`);
  }
  const { bytes, contentType, etag } = file;
  if (request.headers['if-none-match'] === etag) {
    response.writeHead(304, { ...commonHeaders, etag }).end();
    return;
  }
  response.writeHead(200, {
    ...commonHeaders,
    etag,
    'content-type': contentType,
    'content-length': bytes.length,
  });
  response.end(request.method === 'HEAD' ? undefined : bytes);
}

function readFiles(): ReadonlyMap<string, StaticFile> {
  const directory = packagePath('dist/client/console');
  const names = ['index.html', 'app.js', 'app.css', 'icon.svg', ...consoleGuides].filter((name) =>
    existsSync(join(directory, name)),
  );
  return new Map(names.map((name) => [`/console/${name}`, loadFile(join(directory, name))]));
}

function loadFile(path: string): StaticFile {
  const bytes = readFileSync(path);
  return {
    contentType: contentTypes[extname(path)] ?? 'application/octet-stream',
    bytes,
    etag: `"${createHash('sha256').update(bytes).digest('base64url').slice(0, 22)}"`,
  };
}
