import { describe, expect, it } from 'vitest';
import { PeerTelemetry } from '../../../broker/metrics/telemetry.ts';
import { ReadTelemetryResponse } from '../../../proto/generated/highwater/peer/v1/telemetry.ts';
import { acceptRequests } from '../../../proto/link/requests.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';

const report: ReadTelemetryResponse = {
  http: '',
  ready: true,
  coordinatorProblems: [],
  residentBytes: 7,
  roundTrips: [],
  loopDelayUs: 0,
  traffic: undefined,
  topics: [],
};

describe('PeerTelemetry', () => {
  it('forgets a node that has left the cluster', async () => {
    const world = createMemoryWorld();
    const [local, remote] = [await world.node(1), await world.node(2)];
    const options = { clock: world.time.clock, logger: silentLogger, readLocal: () => report };
    const [telemetry] = [local, remote].map(
      ({ identity: { nodeId }, endpoint }) => new PeerTelemetry({ nodeId, endpoint, ...options }),
    );
    const latest = () => [local, remote].map(({ identity }) => telemetry?.latest(identity.nodeId));
    telemetry?.poll([remote.address]);
    await world.until(() => !latest().includes(undefined));
    telemetry?.poll([]);
    expect(latest()).toMatchObject([{ report }, undefined]);
    await world.close();
  });

  it('ignores a malformed report and polls the node again', async () => {
    const world = createMemoryWorld();
    const [local, remote] = [await world.node(1), await world.node(2)];
    const options = { clock: world.time.clock, logger: silentLogger };
    const payloads = [[Buffer.of(0xff)], ReadTelemetryResponse.encode(report)];
    const respond = () =>
      Promise.resolve({ header: Buffer.alloc(0), payload: payloads.shift() ?? [] });
    acceptRequests(
      remote.endpoint,
      'telemetry',
      () => ({ calls: new Map([[1, respond]]) }),
      options,
    );
    const { nodeId } = local.identity;
    const endpoint = local.endpoint;
    const telemetry = new PeerTelemetry({ nodeId, endpoint, readLocal: () => report, ...options });
    const unhandled: unknown[] = [];
    const onUnhandled = (error: unknown): void => void unhandled.push(error);
    process.on('unhandledRejection', onUnhandled);
    telemetry.poll([remote.address]);
    await world.until(() => payloads.length === 1);
    await world.settle();
    telemetry.poll([remote.address]);
    await world.until(() => telemetry.latest(remote.address.nodeId) !== undefined);
    expect(telemetry.latest(remote.address.nodeId)?.report.residentBytes).toBe(7);
    process.off('unhandledRejection', onUnhandled);
    expect(unhandled).toEqual([]);
    await world.close();
  });
});
