/** What is deployed names metrics and settings that exist. */
import { describe, expect, it } from 'vitest';
import { nodeMetrics } from '../../broker/observability/metrics/node-metrics.ts';
import { createNodeView } from '../../broker/observability/node-view.ts';
import { emptyImage } from '../../proto/metadata/image.ts';
import { nodeId } from '../../proto/model/ids.ts';
import { nodeSettings } from '../../proto/model/node-settings.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { textOf } from '../house/sources.ts';

/** The document is made from the registry, and a test of its own keeps it true. */
const metrics = new Set(metricsNamedIn('docs/metrics.md'));

function metricsNamedIn(path: string): string[] {
  return [...textOf(path).matchAll(/\bhighwater_[a-z0-9_]+/g)].map(([name]) => name);
}

function settingsNamedIn(path: string): string[] {
  return [...textOf(path).matchAll(/\bHIGHWATER_([A-Z_]+)/g)].map(([, name = '']) =>
    name.toLowerCase().replaceAll('_', '-'),
  );
}

describe('the Grafana files', () => {
  it.each(['deploy/grafana/dashboard.json', 'deploy/grafana/alerts.json'])(
    '%s is JSON and asks only for metrics that nodes serve',
    (path) => {
      expect(() => JSON.parse(textOf(path)) as unknown).not.toThrow();
      const named = metricsNamedIn(path);
      expect(named.length).toBeGreaterThan(0);
      expect(named.filter((name) => !metrics.has(name.replace(/_bucket$/, '')))).toEqual([]);
    },
  );

  it('tell of a node that is down: it serves no metric that could say so', () => {
    const [rule = ''] =
      textOf('deploy/grafana/alerts.json')
        .split('highwater-not-ready')[1]
        ?.match(/"expr": .*/) ?? [];
    expect(rule).toMatch(/highwater_ready or .*\bup\b/);
  });
});

it('no alert takes it for a fault that there are no followers yet, or no certificates', async () => {
  // It has met its cluster: that no node has is a fault.
  const ofNewNode = {
    ...createNodeView({ nodeId: nodeId(1), clock: nodeClock }),
    image: () => emptyImage,
  };
  const served = await nodeMetrics(ofNewNode).render();
  const rules = textOf('deploy/grafana/alerts.json').split('"title": ').slice(1);
  const unfounded = rules.filter((rule) => {
    const [, metric = ''] = /"expr": .*?(highwater_[a-z0-9_]+)/.exec(rule) ?? [];
    return !served.includes(`\n${metric} `) && !rule.includes('"noDataState": "OK"');
  });
  expect(unfounded).toEqual([]);
});

describe('the image, the compose file and the unit', () => {
  it.each(['deploy/Dockerfile', 'deploy/compose.yaml'])(
    '%s sets only settings that a node knows',
    (path) => {
      const known = nodeSettings.map(({ name }) => name);
      const named = settingsNamedIn(path);
      expect(named.length).toBeGreaterThan(0);
      expect(named.filter((name) => !known.includes(name))).toEqual([]);
    },
  );

  it('leave the settings of a unit to its file: a variable would be stronger and say nothing', () => {
    expect(settingsNamedIn('deploy/highwater.service')).toEqual([]);
  });

  it('hold every folder that the package holds: what it serves is not only in dist', () => {
    const { files } = JSON.parse(textOf('package.json')) as { readonly files: readonly string[] };
    const folders = files
      // What is there for people to read is not served.
      .filter((path) => !/^([A-Z!]|docs$|deploy$)/.test(path))
      .map((path) => path.split('/*')[0]);
    expect(folders).toContain('client/console');
    const image = textOf('deploy/Dockerfile');
    for (const folder of folders)
      expect(image).toMatch(new RegExp(`^COPY --from=build /src/${folder}[ /]`, 'm'));
  });

  it('bring nodes back after the host has restarted', () => {
    // With `on-failure` Docker leaves them down then.
    expect(textOf('deploy/compose.yaml')).toMatch(/^ {2}restart: unless-stopped$/m);
    expect(textOf('deploy/highwater.service')).toMatch(/^WantedBy=multi-user.target$/m);
  });

  it('call no node sick that only waits for others', () => {
    const [check = ''] = /^HEALTHCHECK[^\n]*\\\n.*$/m.exec(textOf('deploy/Dockerfile')) ?? [];
    expect(check).toContain('/healthz');
  });

  it('run nobody as root', () => {
    expect(textOf('deploy/Dockerfile')).toMatch(/^USER node$/m);
    expect(textOf('deploy/highwater.service')).toMatch(/^User=highwater$/m);
  });
});
