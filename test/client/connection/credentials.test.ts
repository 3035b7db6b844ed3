import { beforeAll, describe, expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { GrpcConnector } from '../../../proto/rpc/grpc/connector.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { nodeRandom } from '../../../proto/runtime/node/node-random.ts';
import {
  type LoginNode,
  password,
  startLoginNode,
} from '../../broker/security/login/login-node.ts';

let node: LoginNode;

beforeAll(async () => {
  node = await startLoginNode();
  return () => node.stop();
});

describe('client credentials', () => {
  it('keep a password from another machine without TLS, unless allowed', async () => {
    const grpc = new GrpcConnector({ clock: nodeClock });
    const runtime = {
      clock: nodeClock,
      random: nodeRandom,
      connector: { connect: () => grpc.connect(node.address, 'control') },
    };
    const options = { brokers: ['remote.example:9092'], user: 'root', password };
    await expect(openClient(runtime, options)).rejects.toThrow('the password was not sent');
    await (await openClient(runtime, { ...options, allowPlaintextPassword: true })).close();
  });

  it.each([
    ['must be set together', { user: 'root' }],
    ['either a token', { user: 'root', password, token: 'token' }],
    ['without a colon', { user: 'a:b', password }],
    ['returned an invalid token', { token: () => 'two\nlines' }],
    ['the token function failed', { token: () => Promise.reject(new Error('down')) }],
    [
      'did not return within',
      { token: () => new Promise<string>(() => undefined), connectTimeoutMs: 1 },
    ],
  ])('fail to connect with "%s"', async (message, options) => {
    await expect(node.connect(options)).rejects.toThrow(message);
  });
});
