/**
 * Builds a network out of network namespaces: one for each host, and a wire for each pair, in which
 * `wirefilter` delays Ethernet frames. The machine's own network is untouched.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { Host, Network } from '../../tools/testing/network.ts';

/** Ends a command when its parent does. */
const asChild = 'setpriv --pdeathsig KILL';

/** Linux's default would limit a connection to about 50 MB/s at 80 ms. */
const maxBufferBytes = 32 * 1024 * 1024;

export const addressOf = (host: Host): string => `10.85.0.${host === 'client' ? 100 : host}`;

export class Namespaces implements AsyncDisposable {
  readonly #pids = new Map<Host, number | undefined>();
  readonly #children: ChildProcess[] = [];

  /** Says what this machine lacks, if anything. */
  static missing(): string | undefined {
    const probe = 'ip tuntap add a mode tap && command -v vde_switch && command -v wirefilter';
    if (spawnSync('unshare', ['--net', 'sh', '-c', probe]).status === 0) return undefined;
    return 'run as root on Linux, with the packages iproute2, vde-switch and vde-wirefilter installed';
  }

  /** Both directions of a wire get the delay of the first. `directory` holds the wires' sockets. */
  async build({ routes }: Network, directory: string): Promise<void> {
    for (const host of new Set(routes.map(({ from }) => from))) {
      const script = `ip link set lo up; ip address add ${addressOf(host)} dev lo
        for side in r w; do echo 4096 131072 ${maxBufferBytes} >/proc/sys/net/ipv4/tcp_\${side}mem; done`;
      this.#pids.set(host, await this.#createNamespace(script));
    }
    for (const { from, to, state } of routes.filter((one) => `${one.from}` < `${one.to}`)) {
      const socket = join(directory, `wire-${from}-${to}`);
      const delayed = `
        for tap in to-${to} to-${from}; do ip tuntap add $tap mode tap; ip link set $tap up; done
        exec 3<&0
        ${asChild} vde_switch --hub --tap to-${to} --sock ${socket} <&3 >/dev/null &
        until [ -S ${socket}/ctl ]; do kill -0 $!; sleep 0.05; done
        ${asChild} wirefilter -v ${socket}:tap://to-${from} -d ${state.delayMs} <&3 >/dev/null &
        until [ "$(ip link show | grep -c LOWER_UP)" = 2 ]; do kill -0 $!; sleep 0.05; done`;
      const direct = `ip link add to-${to} type veth peer name to-${from}`;
      await this.#createNamespace(`${state.delayMs > 0 ? delayed : direct}
        ${this.#plugIn(from, to)}
        ${this.#plugIn(to, from)}`);
    }
  }

  /** A command that runs another on a host, until this process ends. */
  enter(host: Host): string[] {
    return [...asChild.split(' '), 'nsenter', `--target=${this.#pids.get(host)}`, '--net'];
  }

  /** Starts Node on a host, and resolves to its output once it exits. */
  async runNode(host: Host, args: readonly string[]): Promise<string> {
    const [command = '', ...rest] = [...this.enter(host), process.execPath, ...args];
    const child = this.#spawn(command, rest);
    let output = '';
    child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()));
    await once(child, 'close');
    return output;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const running = this.#children.filter((child) => child.kill('SIGKILL'));
    await Promise.all(running.map((child) => once(child, 'exit')));
  }

  /** Returns the commands that move a wire's end into a host. */
  #plugIn(host: Host, peer: Host): string {
    const pid = this.#pids.get(host);
    return `ip link set to-${peer} netns ${pid}
      nsenter --target=${pid} --net sh -ec 'ip link set to-${peer} up
        ip route add ${addressOf(peer)} dev to-${peer} src ${addressOf(host)}'`;
  }

  /** Runs a script in a new namespace, and returns the ID of the process that keeps it alive. */
  async #createNamespace(script: string): Promise<number | undefined> {
    const child = this.#spawn('unshare', ['--net', 'sh', '-ec', `${script}; echo; exec sleep 1d`]);
    await Promise.race([once(child.stdout, 'data'), once(child, 'exit')]);
    if (child.exitCode !== null) throw new Error(`this script failed: ${script}`);
    return child.pid;
  }

  #spawn(command: string, args: readonly string[]) {
    const child = spawn('setpriv', ['--pdeathsig', 'KILL', command, ...args], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    this.#children.push(child);
    return child;
  }
}
