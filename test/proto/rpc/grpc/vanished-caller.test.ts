/** A caller whose machine is gone while more is on its way to it than the kernel takes. */
import { afterEach, expect, it } from 'vitest';
import { GrpcConnector } from '../../../../proto/rpc/grpc/connector.ts';
import { echo } from '../raw-methods.ts';
import { deadlineMs, text } from '../rpc-fixture.ts';
import { deferred } from '../stream-probe.ts';
import { GrpcFixture, realClock } from './grpc-fixture.ts';

const answerBytes = 15 * 1024 * 1024;

let bed: GrpcFixture;
afterEach(() => bed.close());

it('does not keep a connection of the server beyond the keepalive', async () => {
  const connector = new GrpcConnector({ clock: realClock, windowBytes: 2 * answerBytes });
  bed = new GrpcFixture({ limits: { keepaliveMs: 500, keepaliveTimeoutMs: 500 } }, connector);
  const asked = deferred<void>();
  bed.server.unary(echo, () => {
    bed.forgetConnections();
    asked.resolve();
    return Promise.resolve(Buffer.alloc(answerBytes));
  });
  const channel = await bed.start();
  channel.unary(echo, text('all of it'), { deadlineMs }).catch(() => undefined);
  await asked.promise;
  expect(bed.server.usage().connections).toBe(1);
  await expect.poll(() => bed.server.usage().connections, { timeout: 10_000 }).toBe(0);
});
