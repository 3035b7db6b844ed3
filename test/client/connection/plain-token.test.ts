import { expect, it, onTestFinished } from 'vitest';
import { type ConnectOptions, connect } from '../../../client/connect.ts';

/** Nobody listens on port 1, and 0.0.0.0 is not called loopback, yet nothing leaves the machine. */
async function warningsOf(options: ConnectOptions): Promise<string[]> {
  const told: string[] = [];
  const hear = ({ message }: Error): number => told.push(message);
  process.on('warning', hear);
  onTestFinished(() => void process.off('warning', hear));
  await connect({ ...options, connectTimeoutMs: 50 }).catch(() => undefined);
  return told;
}

it('a token that leaves the machine without TLS is warned of once, and not repeated', async () => {
  const told = await warningsOf({ brokers: ['0.0.0.0:1', '0.0.0.0:2'], token: 's3cret' });
  expect(told).toEqual([expect.stringMatching(/0\.0\.0\.0:\d without TLS/)]);
  expect(told.join()).not.toContain('s3cret');
});

it.for<ConnectOptions>([
  { brokers: ['127.0.0.1:1', '[::1]:1', 'localhost:1'], token: 's3cret' },
  { brokers: ['0.0.0.0:1'], token: 's3cret', tls: {} },
  { brokers: ['0.0.0.0:1'] },
])('nothing is said on loopback, with TLS or without a token: %j', async (options) => {
  expect(await warningsOf(options)).toEqual([]);
});
