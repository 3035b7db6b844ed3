import { once } from 'node:events';
import { createServer as createHttp2Server, type ServerHttp2Stream } from 'node:http2';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createClientRuntime } from '../../../../client/connect.ts';
import { topicListCommand } from '../../../../tools/cli/commands/topic.ts';
import { runCommand } from '../../../../tools/lib/command-line/command-line.ts';
import {
  defaultBrokers,
  firstToAnswer,
} from '../../../../tools/lib/command-line/default-brokers.ts';
import { startDevCluster } from '../../../../tools/testing/dev-cluster.ts';

const refusing = '127.0.0.1:1';

async function listen(server: Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** A gRPC server that answers every call with UNAUTHENTICATED. */
function denying(): Server {
  return createHttp2Server().on('stream', (stream: ServerHttp2Stream) => {
    stream.on('error', () => undefined);
    const headers = { ':status': 200, 'content-type': 'application/grpc', 'grpc-status': '16' };
    stream.respond(headers, { endStream: true });
  });
}

/** Runs `topic list` without --brokers. The default addresses lead to `targets`, in order. */
async function listTopics(
  targets: readonly string[],
  environment: Record<string, string> = {},
  args: readonly string[] = [],
) {
  const real = await createClientRuntime({ brokers: targets });
  const tried = new Set<string>();
  const connect = (address: string, purpose: string) => {
    if (defaultBrokers.includes(address)) tried.add(address);
    return real.connector.connect(targets[defaultBrokers.indexOf(address)] ?? address, purpose);
  };
  let text = '';
  const sink = {
    write(chunk: Uint8Array | string) {
      text += chunk.toString();
      return true;
    },
    once: () => undefined,
  };
  const code = await runCommand({ name: 'list', summary: '', ...topicListCommand }, args, {
    out: sink,
    err: sink,
    signal: new AbortController().signal,
    runtime: { ...real, connector: { connect } },
    environment,
  });
  return { code, text, tried: [...tried] };
}

describe('the default brokers of the CLI', () => {
  it('falls back past an address that refuses the connection, and says so', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const { code, text, tried } = await listTopics([refusing, ...cluster.brokers, refusing]);
    expect(text).toContain('127.0.0.1:9092 does not answer, so this command uses 127.0.0.1:9095.');
    expect({ code, tried }).toEqual({ code: 0, tried: defaultBrokers.slice(0, 2) });
  });

  it('treats a denial as final', async () => {
    const { code, text, tried } = await listTopics([await listen(denying()), refusing, refusing]);
    expect(text).toContain('rejected this client');
    expect({ code, tried }).toEqual({ code: 1, tried: ['127.0.0.1:9092'] });
  });

  it.each([{ HIGHWATER_TOKEN: 'secret' }, { HIGHWATER_USER: 'bob', HIGHWATER_PASSWORD: 'secret' }])(
    'tries only port 9092 with the credentials %o',
    { tags: 'slow' },
    async (environment) => {
      const { tried } = await listTopics(
        [refusing, await listen(denying()), refusing],
        environment,
        ['--timeout', '200'],
      );
      expect(tried).toEqual(['127.0.0.1:9092']);
    },
  );

  it('passes over a silent address, but not one that hangs up as a TLS listener does', {
    tags: 'slow',
  }, async () => {
    const silent = await listen(
      createServer((socket) => socket.resume().on('error', () => undefined)),
    );
    const closing = await listen(createServer((socket) => socket.destroy()));
    const addresses = [silent, closing, await listen(denying())];
    const runtime = await createClientRuntime({ brokers: addresses });
    const options = { timeoutMs: 1_000, signal: new AbortController().signal };
    expect(await firstToAnswer(runtime, addresses, options)).toBe(closing);
  });
});
