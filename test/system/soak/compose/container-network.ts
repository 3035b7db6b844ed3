/**
 * Runs commands much as a container engine would: each with its own network namespace, IP address
 * and hosts file, as an unprivileged user on a read-only root. The router between them has a
 * namespace too, so the machine's network is untouched, and everything ends with this process.
 */
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'vitest';
import { runCommand } from '../../../compat/toolchains.ts';
import { RecordedProcess } from '../../../support/recorded-process.ts';
import { root } from '../../../support/repository.ts';

interface ContainerOptions {
  /** The last byte of the IP address, from 2 to 254. */
  readonly host: number;
  /** The lines of the hosts file. */
  readonly hosts: readonly string[];
  readonly command: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  /** The one writable directory, under /run or /var/lib. */
  readonly volume: string;
}

export const ipOf = (host: number): string => `10.84.0.${host}`;

const userId = 1000;

/** Starts a shell script in new network and mount namespaces. */
function startIsolated(script: string, args: readonly string[] = [], env = {}): RecordedProcess {
  return new RecordedProcess('unshare', ['--net', '--mount', 'sh', '-euc', script, 'sh', ...args], {
    ...env,
    PATH: '/run/bin:/usr/sbin:/usr/bin:/sbin:/bin',
  });
}

export class ContainerNetwork {
  readonly #directory = mkdtempSync(join(tmpdir(), 'highwater-containers-'));
  readonly #router = startIsolated(
    `echo 1 > /proc/sys/net/ipv4/ip_forward; ip link set lo up; ip route add blackhole default; echo; exec cat`,
  );
  readonly #containers: RecordedProcess[] = [];

  /** The network lasts until the test ends. If the test fails, it prints the containers' last output. */
  static async create(context: TestContext): Promise<ContainerNetwork> {
    const { status } = spawnSync('unshare', [
      '--net',
      '--mount',
      'sh',
      '-c',
      'ip link add type veth && curl --version',
    ]);
    context.skip(status !== 0, 'run as root on Linux, with ip and curl installed');
    const network = new ContainerNetwork();
    context.onTestFinished(() => network.#close());
    context.onTestFailed(() => {
      for (const { output } of network.#containers)
        process.stderr.write(`${output.slice(-3000)}\n\n`);
    });
    await once(network.#router.child.stdout, 'data');
    return network;
  }

  start({ host, hosts, command, env, volume }: ContainerOptions): RecordedProcess {
    const router = this.#router.child.pid;
    const link = `host${host}`;
    const directory = join(this.#directory, link);
    mkdirSync(join(directory, 'volume'), { recursive: true });
    writeFileSync(join(directory, 'hosts'), hosts.join('\n'));
    const script = `
      ip link add name eth0 type veth peer name ${link} netns ${router}
      nsenter --target ${router} --net sh -ec 'ip link set ${link} up
        ip address add ${ipOf(1)} dev ${link}; ip route replace ${ipOf(host)} dev ${link}'
      ip address add ${ipOf(host)} dev eth0; ip link set eth0 up; ip link set lo up
      ip route add ${ipOf(1)} dev eth0; ip route add default via ${ipOf(1)}
      mount --bind '${directory}/hosts' /etc/hosts
      mount -t tmpfs -o mode=755 none /run; mkdir /run/bin /run/image; touch /run/bin/node
      mount --bind '${process.execPath}' /run/bin/node
      mount --bind -o ro '${root}' /run/image; cd /run/image
      printf '#!/bin/sh\\nexec node dist/tools/cli/highwater.cjs "$@"' > /run/bin/highwater; chmod +x /run/bin/highwater
      mount -t tmpfs -o mode=755 none /var/lib
      mkdir -p ${volume}; mount --bind '${directory}/volume' ${volume}; chown ${userId} ${volume}
      mount -o remount,bind,ro /
      exec setpriv --reuid ${userId} --regid ${userId} --clear-groups --no-new-privs --pdeathsig KILL "$@"`;
    const container = startIsolated(script, command, env);
    this.#containers.push(container);
    return container;
  }

  probe(url: string): Promise<string> {
    return runCommand('nsenter', [
      `--target=${this.#router.child.pid}`,
      '--net',
      'curl',
      '-fsS',
      '--max-time',
      '3',
      '--noproxy',
      '*',
      url,
    ]);
  }

  async #close(): Promise<void> {
    const processes = [...this.#containers, this.#router];
    for (const { child } of processes) child.kill('SIGKILL');
    await Promise.all(processes.map(({ exited }) => exited));
    rmSync(this.#directory, { recursive: true });
  }
}
