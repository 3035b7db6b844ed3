/**
 * Versions and install paths of the peers, the systems that Highwater is compared with. `npm run
 * peers` installs them, and `compare` skips any that are missing.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** 4.4.0's tools were not complete in Maven Central. */
export const kafkaVersion = '4.3.1';
export const natsVersion = 'v2.15.2';

/**
 * The install directory, which checkouts can share through BENCH_PEERS. The variable has no
 * HIGHWATER_ prefix because nodes would reject it as an unknown setting.
 */
export const peersPath =
  process.env['BENCH_PEERS'] ?? fileURLToPath(new URL('../results/peers', import.meta.url));

export const kafkaJars = join(peersPath, `kafka-${kafkaVersion}`);
export const natsServer = join(peersPath, `nats-${natsVersion}`, 'nats-server');

/** Returns the reason why Kafka cannot run, or undefined if it can. */
export function kafkaMissingReason(): string | undefined {
  const isInstalled =
    existsSync(kafkaJars) && readdirSync(kafkaJars).some((name) => name.startsWith('kafka_2.13'));
  if (!isInstalled)
    return `Kafka ${kafkaVersion} is not installed in ${kafkaJars}; run "npm run peers" (needs mvn and JDK 17 or later)`;
  // ToolHost.java is compiled at launch, so a JRE is not enough.
  if (spawnSync('javac', ['-version'], { stdio: 'ignore' }).status !== 0)
    return `Kafka ${kafkaVersion} is installed in ${kafkaJars}, but javac is not on the PATH; install a JDK`;
  return undefined;
}

/** Returns the reason why NATS cannot run, or undefined if it can. */
export function natsMissingReason(): string | undefined {
  if (existsSync(natsServer)) return undefined;
  return `nats-server ${natsVersion} is not installed at ${natsServer}; run "npm run peers" (needs Go)`;
}
