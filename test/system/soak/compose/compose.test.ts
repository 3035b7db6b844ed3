/** Runs the services of the Compose file as processes in network namespaces. */
import { expect, it } from 'vitest';
import { parse } from 'yaml';
import {
  clientsCommand,
  expectNothingLost,
  expectProgress,
} from '../../../support/deployed-clients.ts';
import { readProjectFile } from '../../../support/repository.ts';
import { ContainerNetwork, ipOf } from './container-network.ts';

interface ComposeService {
  readonly hostname: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly ports: readonly string[];
}

it("serves clients in the Compose file's network, and on the host through the published ports", async (context) => {
  const compose = parse(readProjectFile('deploy/compose.yaml'), { merge: true }) as {
    readonly services: Record<string, ComposeService>;
  };
  const services = Object.values(compose.services).map((service, index) => ({
    ...service,
    host: 10 + index,
  }));
  const hosts = services.map(({ hostname, host }) => `${ipOf(host)} ${hostname}`);
  const network = await ContainerNetwork.create(context);
  for (const { environment, host } of services)
    network.start({
      host,
      hosts,
      command: ['highwater', 'server'],
      env: { ...environment, HIGHWATER_DATA: '/var/lib/highwater' },
      volume: '/var/lib/highwater',
    });
  for (const { host } of services)
    await expect
      .poll(() => network.probe(`http://${ipOf(host)}:9094/readyz`), {
        interval: 1000,
        timeout: 120_000,
      })
      .toBeDefined();

  const published = services.flatMap(({ ports, host }) =>
    ports.map((mapping) => `${mapping}:${ipOf(host)}`),
  );
  const clients = [
    network.start({
      host: 30,
      hosts,
      command: [...clientsCommand, 'node-1:9092', 'inside'],
      env: { TMPDIR: '/run/tmp' },
      volume: '/run/tmp',
    }),
    network.start({
      host: 31,
      hosts: [],
      command: [...clientsCommand, '127.0.0.1:9092', 'outside'],
      env: { TMPDIR: '/run/tmp', PUBLISHED_PORTS: published.join() },
      volume: '/run/tmp',
    }),
  ];
  await expectProgress(clients);
  for (const client of clients) await expectNothingLost(client);
});
