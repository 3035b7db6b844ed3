/**
 * Versions and install paths of the peers, the systems that Highwater is compared with. `npm run
 * peers` installs them.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { UsageError } from '../../tools/lib/command-line/command.ts';

export const kafkaVersion = '4.4.0';
export const natsVersion = 'v2.15.4';

/** The npm packages of the other Node clients, with their versions. */
export const clientPackages = {
  platformatic: { '@platformatic/kafka': '2.20.0' },
  confluent: { '@confluentinc/kafka-javascript': '1.11.1' },
  kafkajs: { kafkajs: '2.2.4' },
  nats: { '@nats-io/transport-node': '3.5.0', '@nats-io/jetstream': '3.5.0' },
  bullmq: { bullmq: '6.9.14', ioredis: '6.2.0' },
};

export type PeerClient = keyof typeof clientPackages;

/**
 * The install directory, which checkouts can share through BENCH_PEERS. The variable has no
 * HIGHWATER_ prefix because nodes would reject it as an unknown setting.
 */
export const peersPath =
  process.env['BENCH_PEERS'] ?? fileURLToPath(new URL('../results/peers', import.meta.url));

export const kafkaJars = join(peersPath, `kafka-${kafkaVersion}`);
export const mirrorMakerJars = join(peersPath, `mirror-maker-${kafkaVersion}`);
export const natsServer = join(peersPath, `nats-${natsVersion}`, 'nats-server');
export const driverProgram = join(peersPath, 'driver');
export const driverSource = fileURLToPath(new URL('../driver', import.meta.url));

/** Returns the directory that holds a client's `node_modules`. */
export function clientPath(client: PeerClient): string {
  return join(peersPath, [client, ...Object.values(clientPackages[client])].join('-'));
}

export function requireInstalled(path: string): void {
  if (!existsSync(path))
    throw new UsageError(
      `${path} is missing; run "npm run peers", or set BENCH_PEERS to where they are installed`,
    );
}
