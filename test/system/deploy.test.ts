/** Checks the files in deploy/ against the metrics, settings and package layout. */
import { describe, expect, it } from 'vitest';
import { nodeSettings } from '../../broker/config/node-settings.ts';
import { nodeMetrics } from '../../broker/metrics/node-metrics.ts';
import { createNodeView } from '../../broker/metrics/node-view.ts';
import { emptyImage } from '../../proto/metadata/image.ts';
import { nodeId } from '../../proto/model/ids.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { readProjectFile } from '../support/repository.ts';

/** The page is generated from the registry, and another test checks that it is current. */
const metrics = new Set(metricsNamedIn('docs/reference/metrics.md'));

function metricsNamedIn(path: string): string[] {
  return [...readProjectFile(path).matchAll(/\bhighwater_[a-z0-9_]+/g)].map(([name]) => name);
}

function settingsNamedIn(path: string): string[] {
  return [...readProjectFile(path).matchAll(/\bHIGHWATER_([A-Z_]+)/g)].map(([, name = '']) =>
    name.toLowerCase().replaceAll('_', '-'),
  );
}

describe('Grafana files', () => {
  it.each(['deploy/grafana/dashboard.json', 'deploy/grafana/alerts.json'])(
    '%s is valid JSON and queries only metrics that exist',
    (path) => {
      expect(() => JSON.parse(readProjectFile(path)) as unknown).not.toThrow();
      const named = metricsNamedIn(path);
      expect(named.length).toBeGreaterThan(0);
      expect(named.filter((name) => !metrics.has(name.replace(/_bucket$/, '')))).toEqual([]);
    },
  );

  it('the Prometheus rules have the same queries and thresholds as the Grafana alerts', () => {
    const pattern = /"expr": "(.*?)".*?"type": "(gt|lt)",\s*"params": \[(.*?)\]/gs;
    const alerts = [...readProjectFile('deploy/grafana/alerts.json').matchAll(pattern)];
    const rules = [
      ...readProjectFile('deploy/prometheus/alerts.yml').matchAll(/expr: (.* [<>] \S+)/g),
    ];
    expect(rules.map(([, rule]) => rule)).toEqual(
      alerts.map(([, query, type, limit]) => [query, type === 'gt' ? '>' : '<', limit].join(' ')),
    );
  });

  it('the not-ready alert also fires for a node that is down and exports nothing', () => {
    const [rule = ''] =
      readProjectFile('deploy/grafana/alerts.json')
        .split('highwater-not-ready')[1]
        ?.match(/"expr": .*/) ?? [];
    expect(rule).toMatch(/highwater_ready or .*\bup\b/);
  });

  it('no alert fires just because there are no followers or no certificates', async () => {
    // Give the node metadata: if no node has any, an alert should fire.
    const newNode = {
      ...createNodeView({ nodeId: nodeId(1), clock: nodeClock }),
      image: () => emptyImage,
    };
    const served = await nodeMetrics(newNode).render();
    const rules = readProjectFile('deploy/grafana/alerts.json').split('"title": ').slice(1);
    const falseAlarms = rules.filter((rule) => {
      const [, metric = ''] = /"expr": .*?(highwater_[a-z0-9_]+)/.exec(rule) ?? [];
      return !served.includes(`\n${metric} `) && !rule.includes('"noDataState": "OK"');
    });
    expect(falseAlarms).toEqual([]);
  });
});

describe('Docker and systemd files', () => {
  it.each(['deploy/Dockerfile', 'deploy/compose.yaml'])(
    '%s sets only known node settings',
    (path) => {
      const known = nodeSettings.map(({ name }) => name);
      const named = settingsNamedIn(path);
      expect(named.length).toBeGreaterThan(0);
      expect(named.filter((name) => !known.includes(name))).toEqual([]);
    },
  );

  it('the systemd unit sets no variables that would override the config file', () => {
    expect(settingsNamedIn('deploy/highwater.service')).toEqual([]);
  });

  it('the image contains every runtime directory of the package', () => {
    const { files } = JSON.parse(readProjectFile('package.json')) as {
      readonly files: readonly string[];
    };
    const folders = files
      // Documentation is not needed at runtime.
      .filter((path) => !/^([A-Z!]|docs$|deploy$)/.test(path))
      .map((path) => path.split('/*')[0]);
    expect(folders).toContain('dist');
    const image = readProjectFile('deploy/Dockerfile');
    for (const folder of folders)
      expect(image).toMatch(new RegExp(`^COPY --from=build /src/${folder}[ /]`, 'm'));
  });

  it('nodes restart after a host reboot', () => {
    // With `on-failure`, Docker would leave them stopped.
    expect(readProjectFile('deploy/compose.yaml')).toMatch(/^ {2}restart: unless-stopped$/m);
    expect(readProjectFile('deploy/highwater.service')).toMatch(/^WantedBy=multi-user.target$/m);
  });

  it('the health check uses /healthz, so a node waiting for its peers passes', () => {
    const [check = ''] =
      /^HEALTHCHECK[^\n]*\\\n.*$/m.exec(readProjectFile('deploy/Dockerfile')) ?? [];
    expect(check).toContain('/healthz');
  });

  it('nodes do not run as root', () => {
    expect(readProjectFile('deploy/Dockerfile')).toMatch(/^USER node$/m);
    expect(readProjectFile('deploy/highwater.service')).toMatch(/^User=highwater$/m);
  });
});
