/** Misbehaving servers. test/compat/s3.test.ts covers a real one. */
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { parseStorageUrl } from '../../../../broker/config/storage-url.ts';
import { createNodeRuntime } from '../../../../broker/main/disk-runtime.ts';
import { startNode } from '../../../../broker/main/node.ts';
import { openObjectStore } from '../../../../broker/tiering/object-store/open.ts';
import { scratch } from '../../../proto/runtime/node/scratch.ts';
import { singleNodeConfig } from '../../main/single-node.ts';

const environment = {
  AWS_ACCESS_KEY_ID: 'key-id',
  AWS_SECRET_ACCESS_KEY: 'secret',
  AWS_SESSION_TOKEN: 'token',
};

async function serve(respond: RequestListener) {
  const server = createServer((request, response) =>
    request.resume().on('end', () => respond(request, response)),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `s3://bucket/prod?endpoint=http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const store = openObjectStore(parseStorageUrl(url, 'the test'), environment);
  onTestFinished(() => {
    store.close();
    server.close().closeAllConnections();
  });
  return { url, store };
}

async function startAndStopNode(url: string): Promise<void> {
  const { root, dispose } = await scratch();
  onTestFinished(dispose);
  const config = singleNodeConfig(root, { 'remote-storage': url });
  await (
    await startNode(config, createNodeRuntime(config, environment), new AbortController().signal)
  ).kill();
}

describe('S3Store', () => {
  it.each(['if-match', 'if-none-match'])(
    'writes no data to a service that ignores %s',
    async (ignored) => {
      const versions = new Map<string, number>();
      const { store } = await serve(({ url = '', headers }, response) => {
        const version = versions.get(url) ?? 0;
        const isRefused =
          ignored === 'if-match'
            ? 'if-none-match' in headers && version > 0
            : Number(headers['if-match'] ?? version) !== version;
        if (!isRefused) versions.set(url, version + 1);
        response.writeHead(isRefused ? 412 : 200, { etag: String(version + 1) }).end();
      });
      await expect(store.put('a', [Buffer.from('a')])).rejects.toMatchObject({
        kind: 'unsupported',
      });
      expect(versions.has('/bucket/prod/a')).toBe(false);
    },
  );

  it.each([
    [403, 'SignatureDoesNotMatch', 'denied'],
    [404, 'NoSuchBucket', 'denied'],
    [301, 'PermanentRedirect', 'denied'],
    [503, 'SlowDown', 'unavailable'],
  ])(
    'reports %d %s as %s, without the credentials that the server echoes',
    async (status, code, kind) => {
      const { store } = await serve(({ headers }, response) =>
        response
          .writeHead(status)
          .end(`<Code>${code}</Code><Message>${JSON.stringify(headers)}</Message>`),
      );
      const error = await store.get('a').catch((caught: unknown) => caught);
      expect(error).toMatchObject({ kind });
      expect(String(error)).toContain(`cannot read s3://bucket/prod/a: HTTP ${status} ${code}`);
      expect(String(error)).not.toMatch(/key-id|secret|token/);
    },
  );

  it.each(['AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL'])(
    'takes its endpoint from %s',
    async (name) => {
      const open = (endpoint: string) =>
        openObjectStore(parseStorageUrl('s3://bucket', 'the test'), {
          ...environment,
          [name]: endpoint,
        });
      await expect(open('http://127.0.0.1:1').get('a')).rejects.toThrow('127.0.0.1:1');
      expect(() => open('host:9000')).toThrow(`invalid URL in ${name}:`);
    },
  );

  it('fails a download that is cut short', async () => {
    const { store } = await serve((_, response) =>
      response
        .writeHead(200, { 'content-length': 10, etag: '1' })
        .write('01234', () => response.destroy()),
    );
    await expect(store.get('a')).rejects.toMatchObject({ kind: 'unavailable' });
  });

  it('follows continuation tokens', async () => {
    const { store } = await serve(({ url = '' }, response) => {
      const isFirst = new URLSearchParams(url.split('?')[1]).get('continuation-token') !== 'a+b&c=';
      response.end(
        `<ListBucketResult><IsTruncated>${isFirst}</IsTruncated><NextContinuationToken>a+b&amp;c=</NextContinuationToken><CommonPrefixes><Prefix>prod/${isFirst ? 'one' : 'two'}/</Prefix></CommonPrefixes></ListBucketResult>`,
      );
    });
    expect(await store.folders('')).toEqual(['one', 'two']);
  });

  it('does not take another web page for an empty listing', async () => {
    const { store } = await serve((_, response) => response.end('<html>Sign in</html>'));
    await expect(store.folders('')).rejects.toThrow('not a valid listing');
  });
});

describe('a node with S3 storage', () => {
  it('refuses to start if the service rejects conditions', async () => {
    const { url } = await serve((_, response) => response.writeHead(501).end());
    await expect(startAndStopNode(url)).rejects.toThrow(/^remote-storage: .*conditional writes/);
  });

  it('starts if the service is unreachable', async () => {
    await expect(
      startAndStopNode('s3://bucket?endpoint=http://127.0.0.1:1'),
    ).resolves.toBeUndefined();
  });
});
