/** Attacks on the client port: malformed gRPC messages and HTTP/2 frames. */
import { gzipSync } from 'node:zlib';
import { endOf, frame, RawClient } from '../../../proto/rpc/grpc/raw-client.ts';
import { frameTypes, h2Frame, headerBlock } from '../../../proto/rpc/grpc/raw-frames.ts';
import { publicMethods } from '../../../support/public-methods.ts';
import { mutate } from '../mutate.ts';
import { type FuzzRandom, oneOf, randomBytes, several } from '../random.ts';
import { requestTypeOf, sampleMessage, typesOf } from '../targets/sample-messages.ts';
import { sendRaw, type TargetNode } from './attack.ts';

const paths = publicMethods.map(({ path }) => path);
const types = ['admin', 'fetch', 'group', 'metadata', 'produce'].flatMap((file) =>
  typesOf(`highwater/v1/${file}.proto`),
);
const waitMs = 300;
const preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');

/** Sends valid and mutated messages, sometimes with a wrong length or compression flag. */
export async function messages({ grpcPort }: TargetNode, random: FuzzRandom): Promise<void> {
  const client = new RawClient(grpcPort);
  const calls = several(1 + random.below(20), () => {
    const path = oneOf(random, paths);
    const isZipped = random.below(8) === 0;
    const stream = client.open(path, isZipped ? { 'grpc-encoding': 'gzip' } : {});
    const ended = endOf(stream);
    for (const body of several(1 + random.below(4), () => bodyFor(path, isZipped, random)))
      stream.write(body);
    const ending = random.below(8);
    if (ending === 0) stream.close(8);
    else if (ending > 1) stream.end();
    return ended;
  });
  await Promise.race([Promise.all(calls), new Promise((resolve) => setTimeout(resolve, waitMs))]);
  await client.close();
}

function bodyFor(path: string, isZipped: boolean, random: FuzzRandom): Buffer {
  const message = messageFor(path, random);
  if (random.below(6) === 0) return randomBytes(random, 200);
  const length = random.below(8) === 0 ? random.below(2 ** 32) : undefined;
  const payload = isZipped && random.below(2) === 0 ? gzipSync(message) : message;
  return frame(payload, isZipped ? 1 : random.below(16) === 0 ? random.below(256) : 0, length);
}

/** Mutating admin methods get only garbage: a valid destructive request would be executed. */
function messageFor(path: string, random: FuzzRandom): Buffer {
  const isMutation = path.includes('AdminService') && !path.includes('/Describe');
  if (isMutation) return Buffer.concat([Buffer.of(0x07), randomBytes(random, 100)]);
  if (random.below(2) === 0) return sampleMessage(requestTypeOf(path), random);
  return mutate(sampleMessage(oneOf(random, types), random), random);
}

/** Sends HTTP/2 frames with random types, flags and stream IDs. */
export async function frames({ grpcPort }: TargetNode, random: FuzzRandom): Promise<void> {
  const settings = h2Frame({ type: frameTypes.settings }, Buffer.alloc(0));
  const begin = several(random.below(4), () =>
    h2Frame(
      { type: frameTypes.headers, flags: random.below(256), stream: 1 + 2 * random.below(4) },
      mutate(headerBlock(oneOf(random, paths)), random),
    ),
  );
  const more = several(random.below(200), () =>
    h2Frame(
      { type: random.below(11), flags: random.below(256), stream: random.below(9) },
      randomBytes(random, 60),
      random.below(30) === 0 ? random.below(2 ** 24) : undefined,
    ),
  );
  await sendRaw(grpcPort, [preface, settings, ...begin, ...more]);
}

/** Opens and resets streams as fast as possible (HTTP/2 rapid reset). */
export async function resets({ grpcPort }: TargetNode, random: FuzzRandom): Promise<void> {
  const client = new RawClient(grpcPort);
  for (let left = random.below(500); left > 0 && !client.session.destroyed; left--) {
    client.open(oneOf(random, paths)).close(8);
    if (left % 50 === 0) await new Promise((resolve) => setImmediate(resolve));
  }
  await client.close();
}

/** Sends random bytes to any of the three ports. */
export async function noise(target: TargetNode, random: FuzzRandom): Promise<void> {
  const port = oneOf(random, [target.grpcPort, target.peerPort, target.httpPort]);
  const start = oneOf(random, [preface, Buffer.from([0x16, 3, 1, 2, 0]), Buffer.alloc(0)]);
  await sendRaw(port, [
    mutate(start, random),
    ...several(random.below(5), () => randomBytes(random, 3_000)),
  ]);
}
