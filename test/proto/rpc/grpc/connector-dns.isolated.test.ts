import dns from 'node:dns';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { echo } from '../raw-methods.ts';
import { timeoutMs } from '../rpc-fixture.ts';
import { GrpcFixture } from './grpc-fixture.ts';

describe('GrpcConnector DNS refresh', () => {
  let fixture: GrpcFixture;
  afterEach(async () => {
    vi.restoreAllMocks();
    await fixture.close();
  });

  it('reconnects within seconds when a host name resolves to a new address', {
    tags: 'slow',
    timeout: 15_000,
  }, async () => {
    fixture = new GrpcFixture();
    fixture.server.unary(echo, async (request) => request);
    await fixture.start();
    const lookup = vi.spyOn(dns.promises, 'lookup');
    // Nothing listens at the old address.
    lookup.mockResolvedValueOnce([{ address: '127.0.0.2', family: 4 }] as never);
    lookup.mockResolvedValue([{ address: '127.0.0.1', family: 4 }] as never);
    const channel = fixture.connector.connect(`moved.test:${fixture.port}`, 'test');
    const callEcho = (): Promise<Buffer | undefined> =>
      channel.unary(echo, Buffer.from('here?'), { timeoutMs }).catch(() => undefined);
    let response = await callEcho();
    expect(response).toBeUndefined();
    while (response === undefined) response = await callEcho();
    expect(response.toString()).toBe('here?');
    await channel.close();
  });
});
