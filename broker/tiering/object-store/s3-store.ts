/** An object store on any service with S3's API and conditional writes. */
import { randomUUID } from 'node:crypto';
import { isObjectKey, type S3Location } from '../../config/storage-url.ts';
import {
  type GetOptions,
  type ListedObject,
  type ObjectStore,
  ObjectStoreError,
  type PutOptions,
  type StoredObject,
} from './object-store.ts';
import type { S3Client, S3Request, S3Response } from './s3-client.ts';

const hints: Readonly<Record<number, string>> = {
  301: '; check the region',
  403: "; check the credentials, the bucket's policy and this machine's clock",
  404: '; check the endpoint, and that the bucket exists',
};

export class S3Store implements ObjectStore {
  readonly url: string;
  readonly #prefix: string;
  readonly #client: S3Client;
  #checked: Promise<void> | undefined;

  constructor({ url, prefix }: S3Location, client: S3Client) {
    this.url = url;
    this.#prefix = prefix;
    this.#client = client;
  }

  check(): Promise<void> {
    this.#checked ??= this.#probe().catch((error: unknown) => {
      this.#checked = undefined;
      throw error;
    });
    return this.#checked;
  }

  get(key: string, { range, signal }: GetOptions = {}): Promise<StoredObject | undefined> {
    const headers = range === undefined ? {} : { Range: `bytes=${range.start}-${range.end - 1}` };
    return this.#run('read', key, async () => {
      const response = await this.#send(key, { method: 'GET', headers, signal });
      if (isMissing(response)) return undefined;
      if (response.status === 416) return { bytes: Buffer.alloc(0), version: '' };
      const { status, body } = requireSuccess(response);
      if (range === undefined) return { bytes: body, version: versionOf(response) };
      // HTTP allows a server to ignore the range.
      return { bytes: status === 206 ? body : body.subarray(range.start, range.end), version: '' };
    });
  }

  async put(
    key: string,
    parts: readonly Uint8Array[],
    options?: PutOptions,
  ): Promise<string | undefined> {
    await this.check();
    return this.#put(key, parts, options);
  }

  remove(key: string): Promise<void> {
    return this.#run('remove', key, async () => {
      const response = await this.#send(key, { method: 'DELETE' });
      if (!isMissing(response)) requireSuccess(response);
    });
  }

  async *list(folder: string): AsyncIterable<ListedObject> {
    for await (const { objects } of this.#pages(folder))
      for (const object of objects) yield { ...object, key: folder + object.key };
  }

  async folders(folder: string): Promise<string[]> {
    const names = new Set<string>();
    for await (const { folders } of this.#pages(folder))
      for (const name of folders) names.add(name);
    return [...names].sort();
  }

  settled(): Promise<void> {
    return Promise.resolve();
  }

  close(): void {
    this.#client.close();
  }

  #put(
    key: string,
    body: readonly Uint8Array[],
    { ifVersion, signal }: PutOptions = {},
  ): Promise<string | undefined> {
    const headers = {
      ...(ifVersion === null && { 'If-None-Match': '*' }),
      ...(typeof ifVersion === 'string' && { 'If-Match': ifVersion }),
    };
    return this.#run('write', key, async () => {
      const response = await this.#send(key, { method: 'PUT', headers, body, signal });
      if (ifVersion !== undefined && (response.status === 412 || isMissing(response)))
        return undefined;
      return versionOf(requireSuccess(response));
    });
  }

  /** Some services accept conditions and ignore them, so try both kinds with both outcomes. */
  async #probe(): Promise<void> {
    const key = `probe/${randomUUID()}`;
    const write = (ifVersion: string | null) =>
      this.#put(key, [Buffer.from(randomUUID())], { ifVersion });
    const first = await write(null);
    try {
      const isHonoured =
        first !== undefined &&
        (await write(null)) === undefined &&
        (await write(first)) !== undefined &&
        (await write(first)) === undefined;
      if (!isHonoured)
        throw new ObjectStoreError(
          'unsupported',
          `${this.url} does not honour conditional writes (If-Match and If-None-Match), so a former leader could overwrite newer data; upgrade the service or use another`,
        );
    } finally {
      await this.remove(key).catch(() => undefined);
    }
  }

  async *#pages(folder: string): AsyncIterable<Listing> {
    const prefix = this.#prefix + folder;
    const query = new URLSearchParams({ 'list-type': '2', delimiter: '/', prefix });
    for (;;) {
      const page = await this.#run('list', folder, async () => {
        const response = await this.#client.send({ method: 'GET', target: `?${query.toString()}` });
        const listing = parseListing(requireSuccess(response).body.toString(), prefix);
        if (listing === undefined) throw new Error('the response is not a valid listing');
        return listing;
      });
      yield page;
      if (page.nextToken === undefined) return;
      query.set('continuation-token', page.nextToken);
    }
  }

  #send(key: string, request: Omit<S3Request, 'target'>): Promise<S3Response> {
    if (!isObjectKey(key)) throw new Error('the key is invalid');
    return this.#client.send({ ...request, target: this.#prefix + key });
  }

  async #run<Result>(verb: string, key: string, operation: () => Promise<Result>): Promise<Result> {
    try {
      return await operation();
    } catch (caught) {
      const kind = caught instanceof ObjectStoreError ? caught.kind : 'unavailable';
      // A failure to connect to any of several addresses has only a code.
      const { message, code } = caught as NodeJS.ErrnoException;
      throw new ObjectStoreError(kind, `cannot ${verb} ${this.url}/${key}: ${message || code}`);
    }
  }
}

/** A missing bucket or a proxy also gives 404, which says nothing about the object. */
function isMissing(response: S3Response): boolean {
  return response.status === 404 && errorCode(response) === 'NoSuchKey';
}

function requireSuccess(response: S3Response): S3Response {
  const { status } = response;
  if (status < 300) return response;
  const hint = hints[status];
  const message = `HTTP ${status} ${errorCode(response)}`.trimEnd() + (hint ?? '');
  if (status === 501)
    throw new ObjectStoreError(
      'unsupported',
      `${message}; the service must support conditional writes`,
    );
  throw new ObjectStoreError(hint === undefined ? 'unavailable' : 'denied', message);
}

/** The rest of an error's body is never shown, because it can echo the access key and session token. */
function errorCode({ body }: S3Response): string {
  return /<Code>(\w{1,64})<\/Code>/.exec(body.toString('utf8', 0, 4096))?.[1] ?? '';
}

function versionOf({ headers: { etag } }: S3Response): string {
  if (etag === undefined) throw new Error('the response has no ETag');
  return etag;
}

/** One page of a folder. Keys and names are relative to that folder. */
interface Listing {
  readonly objects: readonly ListedObject[];
  readonly folders: readonly string[];
  readonly nextToken: string | undefined;
}

/** Reads a ListObjectsV2 response, skipping names that are not valid keys. Undefined if it is malformed. */
export function parseListing(xml: string, prefix: string): Listing | undefined {
  const objects = elements(xml, 'Contents').map((entry) => ({
    key: textOf(entry, 'Key').slice(prefix.length),
    size: Number(textOf(entry, 'Size')),
    modifiedMs: Date.parse(textOf(entry, 'LastModified')),
  }));
  const folders = elements(xml, 'CommonPrefixes').map((entry) =>
    textOf(entry, 'Prefix').slice(prefix.length, -1),
  );
  const nextToken =
    textOf(xml, 'IsTruncated') === 'true' ? textOf(xml, 'NextContinuationToken') : undefined;
  if (
    !xml.includes('</ListBucketResult>') ||
    nextToken === '' ||
    objects.some(({ size, modifiedMs }) => Number.isNaN(size + modifiedMs))
  )
    return undefined;
  return {
    objects: objects.filter(({ key }) => isObjectKey(key)),
    folders: folders.filter(isObjectKey),
    nextToken,
  };
}

function elements(xml: string, tag: string): string[] {
  return xml
    .split(`<${tag}>`)
    .slice(1)
    .map((rest) => rest.slice(0, rest.indexOf(`</${tag}>`)));
}

const entities: Readonly<Record<string, string>> = {
  '&amp;': '&',
  '&lt;': '<',
  '&gt;': '>',
  '&quot;': '"',
  '&apos;': "'",
};

function textOf(xml: string, tag: string): string {
  return (elements(xml, tag)[0] ?? '').replaceAll(/&\w+;/g, (entity) => entities[entity] ?? entity);
}
