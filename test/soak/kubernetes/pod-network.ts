/**
 * Runs commands much as a container engine would: each with its own network namespace, IP address
 * and hosts file, as an unprivileged user on a read-only root. The router between them has a
 * namespace too, so the machine's network is untouched, and everything ends with this process.
 */
import { type ChildProcessWithoutNullStreams, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'vitest';
import { runCommand } from '../../compat/toolchains.ts';
import { root } from '../../support/repository.ts';

/** Pods resolve only the names of their own view. */
export type DnsView = 'inside' | 'outside';

interface PodOptions {
  /** The last byte of the IP address, from 2 to 254. */
  readonly host: number;
  readonly view: DnsView;
  readonly command: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** Volume names by mount path, which must be under /run or /var/lib. */
  readonly mounts?: Readonly<Record<string, string>>;
}

export const ipOf = (host: number): string => `10.84.0.${host}`;

const userId = 1000;
const hostsFileBytes = 4096;

/** A shell script in new network and mount namespaces. */
export class Pod {
  readonly child: ChildProcessWithoutNullStreams;
  /** Resolves to the exit code. */
  readonly exited: Promise<unknown>;
  #output = '';

  constructor(script: string, args: readonly string[] = [], env: PodOptions['env'] = {}) {
    this.child = spawn('unshare', ['--net', '--mount', 'sh', '-euc', script, 'sh', ...args], {
      env: { ...env, PATH: '/run/bin:/usr/sbin:/usr/bin:/sbin:/bin' },
    });
    this.exited = once(this.child, 'close').then(() => this.child.exitCode);
    for (const stream of [this.child.stdout, this.child.stderr])
      stream.on('data', (chunk: Buffer) => {
        this.#output += chunk.toString();
      });
  }

  get output(): string {
    return this.#output;
  }

  stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<unknown> {
    this.child.kill(signal);
    return this.exited;
  }
}

export class PodNetwork {
  readonly #directory = mkdtempSync(join(tmpdir(), 'highwater-pods-'));
  readonly #router = new Pod(
    `echo 1 > /proc/sys/net/ipv4/ip_forward; ip link set lo up; ip route add blackhole default; echo; exec cat`,
  );
  readonly #pods: Pod[] = [];

  /** The network lasts until the test ends. If the test fails, it prints the pods' last output. */
  static async create(context: TestContext): Promise<PodNetwork> {
    const { status } = spawnSync('unshare', [
      '--net',
      '--mount',
      'sh',
      '-c',
      'ip link add type veth && curl --version',
    ]);
    context.skip(status !== 0, 'run as root on Linux, with ip and curl installed');
    const network = new PodNetwork();
    context.onTestFinished(() => network.#close());
    context.onTestFailed(() => {
      for (const { output } of network.#pods) process.stderr.write(`${output.slice(-3000)}\n\n`);
    });
    for (const view of ['inside', 'outside']) writeFileSync(join(network.#directory, view), '');
    await once(network.#router.child.stdout, 'data');
    return network;
  }

  /** Returns the directory of a volume, creating it if needed. */
  volume(name: string): string {
    const path = join(this.#directory, 'volumes', name);
    mkdirSync(path, { recursive: true });
    return path;
  }

  /** Replaces a view's records. The file is overwritten in place, so that it is never empty. */
  publish(view: DnsView, records: readonly string[]): void {
    writeFileSync(join(this.#directory, view), records.join('\n').padEnd(hostsFileBytes, '\n'), {
      flag: 'r+',
    });
  }

  /** Packets to an address whose pod has stopped are dropped silently. */
  start({ host, view, command, env, mounts = {} }: PodOptions): Pod {
    const router = this.#router.child.pid;
    const link = `pod${this.#pods.length}`;
    const volumes = Object.entries(mounts).map(
      ([path, name]) =>
        `mkdir -p ${path}; mount --bind '${this.volume(name)}' ${path}; chown -R ${userId} ${path}`,
    );
    const script = `
      ip link add name eth0 type veth peer name ${link} netns ${router}
      nsenter --target ${router} --net sh -ec 'ip link set ${link} up
        ip address add ${ipOf(1)} dev ${link}; ip route replace ${ipOf(host)} dev ${link}'
      ip address add ${ipOf(host)} dev eth0; ip link set eth0 up; ip link set lo up
      ip route add ${ipOf(1)} dev eth0; ip route add default via ${ipOf(1)}
      mount --bind '${join(this.#directory, view)}' /etc/hosts
      mount -t tmpfs -o mode=755 none /run; mkdir /run/bin /run/image; touch /run/bin/node
      mount --bind '${process.execPath}' /run/bin/node
      mount --bind -o ro '${root}' /run/image; cd /run/image
      printf '#!/bin/sh\\nexec node dist/broker/tools/cli/highwater.cjs "$@"' > /run/bin/highwater; chmod +x /run/bin/highwater
      mount -t tmpfs -o mode=755 none /var/lib
      ${volumes.join('\n')}
      mount -o remount,bind,ro /
      exec setpriv --reuid ${userId} --regid ${userId} --clear-groups --no-new-privs --pdeathsig KILL "$@"`;
    const pod = new Pod(script, command, env);
    this.#pods.push(pod);
    return pod;
  }

  /** Like a kubelet's probe, this does not verify certificates. */
  probe(url: string): Promise<string> {
    return runCommand('nsenter', [
      `--target=${this.#router.child.pid}`,
      '--net',
      'curl',
      '-fsSk',
      '--max-time',
      '3',
      '--noproxy',
      '*',
      url,
    ]);
  }

  async #close(): Promise<void> {
    await Promise.all([...this.#pods, this.#router].map((pod) => pod.stop('SIGKILL')));
    rmSync(this.#directory, { recursive: true });
  }
}
