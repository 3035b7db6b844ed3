import { expect, it } from 'vitest';
import { emptyState } from '../../../../client/console/core/cluster-state.ts';
import { otherDashboards } from '../../../../client/console/core/other-dashboards.ts';
import type { NodeRow } from '../../../../proto/console/messages.ts';

/** What a page finds that node 1 has served at `host`, where each of three nodes listens so. */
function found(host: string, httpOf: (id: number) => string) {
  const nodes = [1, 2, 3].map(
    (id): NodeRow => ({
      id,
      address: `10.0.0.${id}:9092`,
      rack: '',
      state: 'active',
      intent: 'serve',
      voter: 'voter',
      leaders: 0,
      replicas: 0,
      heardMs: 100,
      http: httpOf(id),
      figures: null,
    }),
  );
  const { links, areSure } = otherDashboards({ ...emptyState(), node: 1, nodes }, host);
  return { areSure, urls: links.map(({ url }) => url) };
}

it('a page moves to where the others say they are if it was found there itself', () => {
  const urls = ['http://10.0.0.2:9094', 'http://10.0.0.3:9094'];
  expect(found('10.0.0.1:9094', (id) => `10.0.0.${id}:9094`)).toEqual({ areSure: true, urls });
  expect(found('10.0.0.1:9094', () => '0.0.0.0:9094')).toEqual({ areSure: true, urls });
  const local = (id: number): string => `127.0.0.1:909${id}`;
  expect(found('localhost:9091', local)).toMatchObject({ areSure: true });
});

it('loopback of another machine is not taken for a dashboard', () => {
  expect(found('127.0.0.1:9094', () => '127.0.0.1:9094').urls).toEqual([]);
});

it('a page that came through a tunnel, a published port or a proxy stays where it is', () => {
  for (const host of ['localhost:8080', '127.0.0.1:9094', 'dashboard.example.org'])
    expect(found(host, () => '0.0.0.0:9094').areSure, host).toBe(false);
});

it('nodes that speak HTTPS are linked as such', () => {
  const urls = ['https://10.0.0.2:9094', 'https://10.0.0.3:9094'];
  expect(found('10.0.0.1:9094', () => 'https://0.0.0.0:9094')).toEqual({ areSure: true, urls });
});
