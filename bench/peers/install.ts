/**
 * `npm run peers`: builds the load driver, and installs Kafka, MirrorMaker, NATS and other Node clients
 * unless they are there. Needs Go, Maven and Java 25. `npm run peers -- clients`
 * installs only what that benchmark uses, and needs no Java. Exits with 1 if a step fails.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { exitWithUsage, parseToolOptions } from '../harness/tool-options.ts';
import {
  clientPackages,
  clientPath,
  driverProgram,
  driverSource,
  kafkaJars,
  kafkaVersion,
  mirrorMakerJars,
  natsServer,
  natsVersion,
  type PeerClient,
  peersPath,
} from './locations.ts';

/** Returns an installer for some of Kafka's artifacts, with their whole class path. */
function installJars(
  target: string,
  version: string,
  ...artifacts: readonly string[]
): (workPath: string) => void {
  const dependencies = artifacts.map(
    (artifact) =>
      `<dependency><groupId>org.apache.kafka</groupId><artifactId>${artifact}</artifactId><version>${version}</version></dependency>`,
  );
  // Maven needs a project file in order to copy a full class path.
  const project = `<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>peers</groupId><artifactId>kafka</artifactId><version>1</version>
  <dependencies>${dependencies.join('')}</dependencies>
</project>`;
  return (workPath) => {
    writeFileSync(join(workPath, 'pom.xml'), project);
    const jars = join(workPath, 'jars');
    run('mvn', ['-q', '-B', 'dependency:copy-dependencies', `-DoutputDirectory=${jars}`], workPath);
    renameSync(jars, target);
  };
}

function installNats(workPath: string): void {
  const module = `github.com/nats-io/nats-server/v2@${natsVersion}`;
  run('go', ['install', module], workPath, { GOBIN: workPath });
  mkdirSync(dirname(natsServer), { recursive: true });
  renameSync(join(workPath, 'nats-server'), natsServer);
}

/**
 * Describes a client that is installed from npm. If Confluent's cannot download its binary, it compiles
 * librdkafka. With this Node's own headers and the system's libraries, that build downloads nothing.
 */
function npmPeer(client: PeerClient) {
  const packages = Object.entries(clientPackages[client]).map((entry) => entry.join('@'));
  const install = (workPath: string): void => {
    run('npm', ['install', '--prefix', '.', ...packages], workPath, {
      npm_config_nodedir: join(process.execPath, '../..'),
      CKJS_LINKING: 'dynamic',
    });
    renameSync(workPath, clientPath(client));
  };
  return { name: packages.join(', '), isInstalled: existsSync(clientPath(client)), install };
}

function buildDriver(): void {
  run('go', ['build', '-buildvcs=false', '-o', driverProgram, '.'], driverSource);
}

function run(
  command: string,
  argv: readonly string[],
  cwd: string,
  env: Readonly<Record<string, string>> = {},
): void {
  const { error, status } = spawnSync(command, argv, {
    cwd,
    env: { ...process.env, ...env },
    stdio: ['ignore', 2, 2],
  });
  if (error !== undefined) throw new Error(`${command} cannot be run: ${error.message}`);
  if (status !== 0) throw new Error(`${command} exited with status ${status}`);
}

const kafkaPeers = [
  // The source may have changed, and Go's cache makes a rebuild quick.
  { name: driverProgram, isInstalled: false, install: buildDriver },
  {
    name: `Kafka ${kafkaVersion}`,
    isInstalled: existsSync(kafkaJars),
    install: installJars(kafkaJars, kafkaVersion, 'kafka_2.13', 'kafka-tools'),
  },
  {
    name: `MirrorMaker ${kafkaVersion}`,
    isInstalled: existsSync(mirrorMakerJars),
    install: installJars(mirrorMakerJars, kafkaVersion, 'connect-mirror', 'connect-runtime'),
  },
];
const clientPeers = [
  { name: `NATS ${natsVersion}`, isInstalled: existsSync(natsServer), install: installNats },
  ...(Object.keys(clientPackages) as PeerClient[]).map(npmPeer),
];
const usage = `Installs what the comparisons need into ${peersPath}. BENCH_PEERS names another place.

  npm run peers              everything; needs Go, Maven and Java
  npm run peers -- clients   only what the comparison of Node clients needs`;
const selection = parseToolOptions(usage, { allowPositionals: true }).positionals.join(' ');
if (selection !== '' && selection !== 'clients')
  exitWithUsage(`unknown argument "${selection}"`, usage);
const peers = selection === 'clients' ? clientPeers : [...kafkaPeers, ...clientPeers];
mkdirSync(peersPath, { recursive: true });
for (const { name, isInstalled, install } of peers) {
  if (isInstalled) {
    process.stderr.write(`${name} is already installed\n`);
    continue;
  }
  process.stderr.write(`${name}: installing\n`);
  const workPath = mkdtempSync(join(peersPath, 'work-'));
  try {
    install(workPath);
    process.stderr.write(`${name} is installed\n`);
  } catch (caught) {
    process.exitCode = 1;
    process.stderr.write(
      `${name} could not be installed: ${caught instanceof Error ? caught.message : ''}\n`,
    );
  } finally {
    rmSync(workPath, { recursive: true, force: true });
  }
}
