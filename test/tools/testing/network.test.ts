import { describe, expect, it } from 'vitest';
import {
  type Host,
  Network,
  type NetworkDescription,
  parseNetwork,
} from '../../../tools/testing/network.ts';

function roundTripMs(network: Network, one: Host, other: Host): number {
  return network.route(one, other).state.delayMs + network.route(other, one).state.delayMs;
}

describe('the description of a network', () => {
  it.each([
    ['local', [0, 0, 0, 0]],
    ['zones', [2, 2, 2, 0]],
    ['remote-replica', [2, 60, 60, 0]],
    ['regions', [30, 60, 80, 0]],
    ['remote-client', [2, 2, 2, 80]],
  ] as const)('gives the preset %s its round trips', (preset, expected) => {
    const network = new Network(preset, 3);
    const between = (one: Host, other: Host) => roundTripMs(network, one, other);
    expect([between(1, 2), between(1, 3), between(2, 3), between('client', 2)]).toEqual(expected);
  });

  it('deals further nodes out to the three sites of a preset in turn', () => {
    const network = new Network('regions', 6);
    expect([2, 3, 4, 5, 6].map((id) => roundTripMs(network, 1, id))).toEqual([30, 60, 2, 30, 60]);
  });

  it('applies links over the preset in order, and keeps what they leave out', () => {
    const links = ['3-nodes:200ms,jitter=5', '1-to-3:1s', 'client-2:bandwidth=10MB/s'];
    const network = new Network(parseNetwork('zones', links), 3);
    expect(network.route(1, 3).state).toMatchObject({ delayMs: 1_000, jitterMs: 5 });
    expect(network.route(3, 1).state).toMatchObject({ delayMs: 100, jitterMs: 5 });
    expect(roundTripMs(network, 1, 2)).toBe(2);
    expect(network.route(2, 'client').transmit(1e6, 0)).toBeCloseTo(100);
    expect(network.route(1, 'client').isDirect).toBe(true);
  });

  it.each([
    ['moon', [], 'preset "moon"; expected one of local, zones, remote-replica, regions, remote-cl'],
    ['local', ['1-4:5ms'], 'unknown node 4; expected one of 1, 2, 3, nodes, client'],
    ['local', ['2-2:5ms'], 'two different ends, but both are 2'],
    ['local', ['1-2:5us'], 'round trip 5us: expected milliseconds or a duration'],
    ['local', ['1-2:bandwidth=1Gbit/s'], '(units: B, KB, MB, GB'],
    ['local', ['1-2:bandwidth=0'], 'or cut the link'],
    ['local', ['1-2:loss=1'], 'property "loss"; expected one of jitter, bandwidth'],
    ['local', ['1-2'], 'link "1-2": expected a form such as 1-3:80ms'],
  ])('refuses the preset %s with the links %j', (preset, links, message) => {
    expect(() => new Network(parseNetwork(preset, links), 3)).toThrow(message);
  });

  it.each([
    [{ link: [] }, 'property "link"; expected one of preset, links'],
    [{ links: [{ between: [1, 2], rtt: 5 }] }, 'expected one of between, roundTrip, jitter'],
    [{ links: [{ between: [1] }] }, 'expected two ends'],
    [{ links: [{ from: 1, to: 2, delay: -1 }] }, 'delay -1: expected'],
  ])('refuses %j', (description, message) => {
    expect(() => new Network(description as NetworkDescription, 3)).toThrow(message);
  });
});

describe('a running network', () => {
  it('cuts and slows one direction, and heals it without changing its description', () => {
    const network = new Network({ links: [{ between: [1, 2], bandwidth: '1MB/s' }] }, 3);
    const [there, back] = [network.route(1, 2), network.route(2, 1)];
    network.cut(1, 'nodes');
    network.slow(1, 2, '1KB/s');
    expect([there.state.isCut, there.msPerByte, back.state.isCut]).toEqual([true, 1, false]);
    network.healAll();
    expect([there.state.isCut, there.msPerByte]).toEqual([false, 0.001]);
  });

  it('queues bytes behind earlier ones, until the bandwidth changes', () => {
    const network = new Network('local', 2);
    const route = network.route(1, 2);
    network.slow(1, 2, 1_000);
    expect([route.transmit(100, 0), route.transmit(100, 50)]).toEqual([100, 200]);
    network.slow(1, 2, 2_000);
    expect(route.transmit(100, 60)).toBe(110);
  });

  it('tells its watchers which routes were reset, also in a copy', () => {
    const [network, copy] = [new Network('local', 3), new Network('local', 3)];
    const reset: string[] = [];
    network.watch(() => copy.restore(network.routes.map(({ state }) => state)));
    copy.watch((routes) => reset.push(...routes.map(({ from, to }) => `${from}>${to}`)));
    network.reset(1, 3);
    network.cut(1, 3);
    expect(reset).toEqual(['1>3', '3>1']);
  });

  it('refuses to change the links of clients that connect directly', () => {
    const direct = new Network('regions', 3, 'if-described');
    expect(() => direct.cut('client', 1)).toThrow('clients connect directly');
    for (const description of ['remote-client', parseNetwork('local', ['client-1:0'])] as const)
      expect(new Network(description, 3, 'if-described').hasClientLinks).toBe(true);
  });
});
