/**
 * Serves the web console's bundled page, script and styles. Each is read into memory when it is
 * first requested. Their names are listed here, so no request can choose what is read.
 */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { extname } from 'node:path';
import { sendText } from '../../../broker/listeners/http/responses.ts';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { consoleGuides } from '../guides.ts';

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

/** The lab is one file with a stricter policy of its own, which cannot forbid framing. */
const labHeaders = { ...commonHeaders, 'content-security-policy': "frame-ancestors 'none'" };

const names = ['index.html', 'app.js', 'app.css', 'icon.svg', 'lab.html', ...consoleGuides];
const filesByName = new Map<string, StaticFile>();

export function sendConsoleFile(
  path: string,
  request: IncomingMessage,
  response: ServerResponse,
): void {
  const name = path === '/' ? 'index.html' : names.find((each) => path === `/console/${each}`);
  const file = name === undefined ? undefined : findFile(name);
  if (file === undefined) {
    const isBuilt = findFile('app.js') !== undefined;
    const text = isBuilt ? 'not found' : 'the web console is not built; run "npm run build"';
    return sendText(response, 404, `${text}\n`);
  }
  const { bytes, contentType, etag } = file;
  const headers = name === 'lab.html' ? labHeaders : commonHeaders;
  if (request.headers['if-none-match'] === etag) {
    response.writeHead(304, { ...headers, etag }).end();
    return;
  }
  response.writeHead(200, {
    ...headers,
    etag,
    'content-type': contentType,
    'content-length': bytes.length,
  });
  response.end(request.method === 'HEAD' ? undefined : bytes);
}

function findFile(name: string): StaticFile | undefined {
  const path = packagePath(`dist/tools/console/web/${name}`);
  if (!filesByName.has(name) && existsSync(path)) filesByName.set(name, loadFile(path));
  return filesByName.get(name);
}

function loadFile(path: string): StaticFile {
  const bytes = readFileSync(path);
  return {
    contentType: contentTypes[extname(path)] ?? 'application/octet-stream',
    bytes,
    etag: `"${createHash('sha256').update(bytes).digest('base64url').slice(0, 22)}"`,
  };
}
