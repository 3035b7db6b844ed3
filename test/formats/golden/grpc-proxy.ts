/** An HTTP/2 proxy that records the raw bytes of gRPC calls. */
import {
  type ClientHttp2Stream,
  connect,
  createServer,
  type Http2Server,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
} from 'node:http2';

/** `there` and `back` hold the framed requests and responses. */
export interface GrpcCall {
  readonly path: string;
  readonly there: Buffer[];
  readonly back: Buffer[];
  /** The `grpc-*` trailers. Empty if the call was cancelled. */
  trailers: Readonly<Record<string, string>>;
}

/** Forwards every call to the port that `target` returns, and records it in `calls`. */
export async function grpcProxy(
  listen: number,
  target: () => number,
  calls: GrpcCall[],
): Promise<Http2Server> {
  const server = createServer();
  server.on('session', (session) => {
    const upstream = connect(`http://127.0.0.1:${target()}`);
    upstream.on('error', () => session.destroy()).on('close', () => session.destroy());
    session.on('error', () => upstream.destroy()).on('close', () => upstream.destroy());
    session.on('stream', (from: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
      const call: GrpcCall = {
        path: headers[':path'] ?? '',
        there: [],
        back: [],
        trailers: {},
      };
      calls.push(call);
      from.on('error', () => undefined);
      if (upstream.closed || upstream.destroyed) return from.close();
      forward(from, upstream.request(headers, { endStream: false }), call);
    });
  });
  await new Promise<void>((resolve) => server.listen(listen, '127.0.0.1', resolve));
  return server;
}

function forward(from: ServerHttp2Stream, to: ClientHttp2Stream, call: GrpcCall): void {
  from.on('data', (chunk: Buffer) => call.there.push(chunk));
  to.on('data', (chunk: Buffer) => call.back.push(chunk));
  from.pipe(to);
  let trailers: IncomingHttpHeaders = {};
  to.on('response', (headers, flags) => {
    if (from.closed) return;
    const isEnd = (flags & endOfStream) !== 0;
    if (isEnd) call.trailers = pickGrpcHeaders(headers);
    from.respond(headers, { waitForTrailers: !isEnd, endStream: isEnd });
    if (!isEnd) to.pipe(from);
  });
  to.on('trailers', (headers: IncomingHttpHeaders) => {
    trailers = headers;
    call.trailers = pickGrpcHeaders(headers);
  });
  from.on('wantTrailers', () => from.sendTrailers(trailers));
  to.on('error', () => undefined).on('close', () => {
    if (to.rstCode !== 0 && !from.closed) from.close(to.rstCode);
  });
  from.on('close', () => {
    if (!to.closed) to.close(from.rstCode);
  });
}

/** HTTP/2's END_STREAM flag. */
const endOfStream = 1;

function pickGrpcHeaders(headers: IncomingHttpHeaders): Record<string, string> {
  const status: Record<string, string> = {};
  for (const [name, value] of Object.entries(headers))
    if (name.startsWith('grpc-')) status[name] = String(value);
  return status;
}
