/** Signs and sends the HTTP requests for one bucket. */
import http from 'node:http';
import https from 'node:https';
import aws4, { type Credentials } from 'aws4';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { totalLength } from '../../../proto/model/primitives/buffer-retention.ts';
import { isEndpoint, type S3Location } from '../../config/storage-url.ts';
import { digest } from './digest.ts';
import { ObjectStoreError } from './object-store.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

export interface S3Request {
  readonly method: 'GET' | 'PUT' | 'DELETE';
  /** A key including its prefix, or a query on the bucket. */
  readonly target: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: readonly Uint8Array[];
  readonly signal?: AbortSignal | undefined;
}

export interface S3Response {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: Buffer;
}

/** Far longer than any round trip, because a store can take seconds to respond. */
const silenceTimeoutMs = 20_000;
/** Ends a transfer that trickles on without ever falling silent. */
const requestTimeoutMs = 300_000;
/** Shorter than the time after which servers close idle connections, which would fail a request. */
const idleTimeoutMs = 4_000;
/** Far above the size of any object that Highwater writes. */
const maxResponseBytes = 512 * 1024 * 1024;

export class S3Client {
  readonly #bucketUrl: URL;
  readonly #region: string;
  readonly #environment: Environment;
  readonly #transport: typeof http | typeof https;
  readonly #agent: http.Agent;
  #providerChain: Promise<() => Promise<Credentials>> | undefined;
  #isClosed = false;

  constructor(location: S3Location, environment: Environment) {
    const { bucket, region, endpoint = endpointFrom(environment) } = location;
    this.#environment = environment;
    this.#region =
      [region, environment['AWS_REGION'], environment['AWS_DEFAULT_REGION']].find(Boolean) ??
      'us-east-1';
    const awsHost = `s3.${this.#region}.amazonaws.com`;
    // AWS's wildcard certificate does not cover a bucket name with dots.
    this.#bucketUrl =
      endpoint === undefined && !bucket.includes('.')
        ? new URL(`https://${bucket}.${awsHost}/`)
        : new URL(`/${bucket}/`, endpoint ?? `https://${awsHost}`);
    this.#transport = this.#bucketUrl.protocol === 'https:' ? https : http;
    this.#agent = new this.#transport.Agent({ keepAlive: true, timeout: idleTimeoutMs });
  }

  /** Resolves whatever the status. Never follows a redirect, which would send credentials elsewhere. */
  async send({ method, target, headers, body = [], signal }: S3Request): Promise<S3Response> {
    const path = this.#bucketUrl.pathname + target;
    const signed = aws4.sign(
      {
        service: 's3',
        region: this.#region,
        host: this.#bucketUrl.host,
        method,
        path,
        headers: {
          ...headers,
          // Services reject a body that does not match its MD5, while some ignore faster checksums.
          ...(method === 'PUT' && {
            'Content-Length': totalLength(body),
            'Content-MD5': await digest('md5', body),
          }),
          'X-Amz-Content-Sha256': 'UNSIGNED-PAYLOAD',
        },
      },
      await this.#credentials(),
    );
    if (this.#isClosed) throw new Error('the store is closed');
    const options = {
      method,
      path: signed.path,
      headers: signed.headers,
      agent: this.#agent,
      timeout: silenceTimeoutMs,
      signal,
    };
    return exchange(this.#transport.request(this.#bucketUrl, options), body);
  }

  close(): void {
    this.#isClosed = true;
    this.#agent.destroy();
  }

  async #credentials(): Promise<Credentials> {
    const {
      AWS_ACCESS_KEY_ID: accessKeyId,
      AWS_SECRET_ACCESS_KEY: secretAccessKey,
      AWS_SESSION_TOKEN: sessionToken,
    } = this.#environment;
    if (accessKeyId && secretAccessKey)
      return { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) };
    this.#providerChain ??= loadProviderChain(this.#region);
    const provide = await this.#providerChain;
    // A provider's own message can quote the output of a credential process.
    return provide().catch(() => {
      throw noCredentials('check the profile or role of the AWS provider chain');
    });
  }
}

function endpointFrom(environment: Environment): string | undefined {
  const name = ['AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL'].find(
    (variable) => environment[variable],
  );
  const endpoint = name && environment[name];
  if (endpoint === undefined || isEndpoint(endpoint)) return endpoint;
  throw new HighwaterError('INVALID_CONFIG', `invalid URL in ${name}: expected https://host:port`);
}

/** The chain caches credentials, and renews them before they expire. */
async function loadProviderChain(region: string): Promise<() => Promise<Credentials>> {
  const sdk = await import('@aws-sdk/credential-provider-node').catch(() => {
    throw noCredentials('install @aws-sdk/credential-provider-node to use a profile or role');
  });
  return sdk.defaultProvider({ clientConfig: { region } });
}

function noCredentials(alternative: string): ObjectStoreError {
  return new ObjectStoreError(
    'denied',
    `no credentials were found; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or ${alternative}`,
  );
}

function exchange(request: http.ClientRequest, body: readonly Uint8Array[]): Promise<S3Response> {
  return new Promise((resolve, reject) => {
    const fail = (message: string): void => void request.destroy(new Error(message));
    const deadline = setTimeout(
      fail,
      requestTimeoutMs,
      `the request took more than ${requestTimeoutMs} ms`,
    );
    request.on('close', () => clearTimeout(deadline));
    request.on('timeout', () => fail(`the server was silent for ${silenceTimeoutMs} ms`));
    request.on('error', reject);
    request.on('response', (response) => {
      const chunks: Buffer[] = [];
      let bytes = 0;
      response.on('error', reject);
      response.on('data', (chunk: Buffer) => {
        bytes += chunk.length;
        if (bytes > maxResponseBytes) fail(`the response exceeds ${maxResponseBytes} bytes`);
        else chunks.push(chunk);
      });
      response.on('end', () => {
        resolve({
          status: response.statusCode ?? 0,
          headers: response.headers,
          body: Buffer.concat(chunks),
        });
        // After an early refusal, stop sending from buffers that the caller may now reuse.
        if (!request.writableFinished) request.destroy();
      });
    });
    for (const part of body) request.write(part);
    request.end();
  });
}
