/** Attacks on the HTTP port, which serves health checks, metrics and the web console. */
import { mutate } from '../mutate.ts';
import { type FuzzRandom, oneOf, several } from '../random.ts';
import { sendRaw, type TargetNode } from './attack.ts';

const paths = ['/', '/readyz', '/metrics', '/api/overview', '/%2e%2e/%2e%2e/etc/passwd', '//', '*'];
const methods = ['GET', 'POST', 'PUT', 'OPTIONS', 'CONNECT', 'BREW'];

/** Sends truncated, mutated, oversized and pipelined requests. */
export async function requests({ httpPort }: TargetNode, random: FuzzRandom): Promise<void> {
  await sendRaw(
    httpPort,
    several(1 + random.below(10), () => {
      const text = Buffer.from(request(random));
      return random.below(3) === 0 ? text : mutate(text, random);
    }),
  );
}

function request(random: FuzzRandom): string {
  const path = oneOf(random, paths).repeat(1 + random.below(random.below(20) === 0 ? 5_000 : 3));
  const headers = several(random.below(8), () =>
    oneOf(random, [
      'Host: x',
      'Content-Length: 99999999999',
      'Transfer-Encoding: chunked',
      'Connection: Upgrade\r\nUpgrade: websocket',
      'Range: bytes=-1',
      `X-Long: ${'y'.repeat(random.below(20_000))}`,
      'Authorization: Bearer \u0000',
    ]),
  );
  return `${oneOf(random, methods)} ${path} HTTP/1.1\r\n${headers.map((header) => `${header}\r\n`).join('')}\r\n`;
}
