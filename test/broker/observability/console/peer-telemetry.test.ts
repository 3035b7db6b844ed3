import { expect, it } from 'vitest';
import { PeerTelemetry } from '../../../../broker/observability/console/peer-telemetry.ts';
import { ReadTelemetryResponse } from '../../../../proto/generated/highwater/peer/v1/telemetry.ts';
import { acceptRequests } from '../../../../proto/link/requests.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { createMemoryWorld } from '../../../proto/link/memory-world.ts';

const figures: ReadTelemetryResponse = {
  http: '',
  ready: true,
  residentBytes: 7,
  loopDelayUs: 0,
  traffic: undefined,
  topics: [],
};

it('the figures of a node that has left the cluster are forgotten', async () => {
  const world = createMemoryWorld();
  const [asking, asked] = [await world.node(1), await world.node(2)];
  const options = { clock: world.time.clock, logger: silentLogger, own: () => figures };
  const [telemetry] = [asking, asked].map(
    ({ identity: { nodeId }, endpoint }) => new PeerTelemetry({ nodeId, endpoint, ...options }),
  );
  const heard = () => [asking, asked].map(({ identity }) => telemetry?.heard(identity.nodeId));
  telemetry?.ask([asked.address]);
  await world.until(() => !heard().includes(undefined));
  telemetry?.ask([]);
  expect(heard()).toMatchObject([{ figures }, undefined]);
  await world.close();
});

it('figures that cannot be read are none, and the node is asked again', async () => {
  const world = createMemoryWorld();
  const [asking, asked] = [await world.node(1), await world.node(2)];
  const options = { clock: world.time.clock, logger: silentLogger };
  const answers = [[Buffer.of(0xff)], ReadTelemetryResponse.encode(figures)];
  const answer = () => Promise.resolve({ header: Buffer.alloc(0), payload: answers.shift() ?? [] });
  acceptRequests(asked.endpoint, 'telemetry', () => ({ calls: new Map([[1, answer]]) }), options);
  const { nodeId } = asking.identity;
  const endpoint = asking.endpoint;
  const telemetry = new PeerTelemetry({ nodeId, endpoint, own: () => figures, ...options });
  const unhandled: unknown[] = [];
  const onUnhandled = (error: unknown): void => void unhandled.push(error);
  process.on('unhandledRejection', onUnhandled);
  telemetry.ask([asked.address]);
  await world.until(() => answers.length === 1);
  await world.settle();
  telemetry.ask([asked.address]);
  await world.until(() => telemetry.heard(asked.address.nodeId) !== undefined);
  expect(telemetry.heard(asked.address.nodeId)?.figures.residentBytes).toBe(7);
  process.off('unhandledRejection', onUnhandled);
  expect(unhandled).toEqual([]);
  await world.close();
});
