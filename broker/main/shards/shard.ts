/** Keeps the process of one shard running. */
import { type ChildProcess, fork } from 'node:child_process';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { Backoff } from '../../../proto/runtime/backoff.ts';
import type { Timer } from '../../../proto/runtime/clock.ts';
import type { HttpCaller } from '../../listeners/http/access.ts';
import type { ScrapeResult } from '../../listeners/http/monitoring-routes.ts';
import type { Environment } from '../config.ts';
import type { RunningNode } from '../node.ts';
import type { NodeRuntime } from '../node-runtime.ts';
import { ShardChannel, type StartFailure, shardEnvironment } from './channel.ts';
import type { ShardPlan } from './layout.ts';

const restartBackoff = { minMs: 100, maxMs: 10_000 };
/** A process that ran for this long was not in a crash loop. */
const stableMs = 30_000;
/** Start-up errors that mean a wrong setting, port or path, as opposed to damaged storage. */
const settingErrors: readonly StartFailure['code'][] = [
  'INVALID_CONFIG',
  'NODE_MISMATCH',
  'UNSUPPORTED_VERSION',
];

type Addresses = RunningNode['addresses'];

export class Shard {
  readonly nodeId: NodeId;
  /**
   * Resolves when the shard first listens, or with undefined if that attempt fails. Rejects if its
   * settings are to blame, since a restart would not free a port or correct a setting.
   */
  readonly started: Promise<Addresses | undefined>;
  readonly #runtime: NodeRuntime;
  readonly #environment: Environment;
  readonly #backoff = new Backoff(restartBackoff);
  readonly #firstStart = Promise.withResolvers<Addresses | undefined>();
  #child: ChildProcess | undefined;
  /** Set while the process is listening. */
  #channel: ShardChannel | undefined;
  #exitCode: Promise<number | null> = Promise.resolve(null);
  #restartTimer: Timer | undefined;
  /** Set from a failed start until the shard listens again. */
  #failure: string | undefined;
  #restarts = 0;
  #isStopping = false;

  constructor({ config, settings }: ShardPlan, runtime: NodeRuntime, environment: Environment) {
    this.nodeId = config.nodeId;
    this.#runtime = runtime;
    this.#environment = shardEnvironment(environment, settings);
    this.started = this.#firstStart.promise;
    this.#spawn();
  }

  get restarts(): number {
    return this.#restarts;
  }

  /** Why the shard is not ready. Empty if it is. */
  async readiness(): Promise<readonly string[]> {
    if (this.#isStopping) return ['stopping'];
    if (this.#failure !== undefined) return [this.#failure];
    if (this.#child === undefined) return ['the process has exited and will be restarted'];
    if (this.#channel === undefined) return ['starting: joining the cluster or opening the logs'];
    return (await this.#channel.readiness()) ?? ['the process does not respond'];
  }

  async scrape(caller: HttpCaller): Promise<ScrapeResult | undefined> {
    return this.#isStopping ? undefined : this.#channel?.scrape(caller);
  }

  /** Reloads certificates and tokens. A process that is still loading would die of the signal. */
  reload(): void {
    if (this.#channel !== undefined) this.#child?.kill('SIGHUP');
  }

  /** Resolves to whether the shard shut down cleanly. */
  async stop(): Promise<boolean> {
    this.#isStopping = true;
    this.#restartTimer?.cancel();
    // A service manager may have signalled the shard too, and a second signal would abort its shutdown.
    if (this.#child?.connected === true) this.#child.disconnect();
    return (await this.#exitCode) === 0;
  }

  kill(): void {
    this.#child?.kill('SIGKILL');
  }

  #spawn(): void {
    const { clock, logger } = this.#runtime;
    const startMs = clock.now();
    // The ID in the arguments only labels the process for tools such as ps.
    const child = fork(process.argv[1] ?? '', ['server', '--node-id', String(this.nodeId)], {
      env: this.#environment,
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
      // Keeps Ctrl-C from reaching the shards, which the supervisor stops in order.
      detached: true,
    });
    this.#child = child;
    logger.info('shard-started', 'Started the process of a shard.', {
      shard: this.nodeId,
      pid: child.pid,
    });
    const channel = new ShardChannel(child, clock, {
      onStarted: (addresses) => {
        if (this.#child === child) this.#channel = channel;
        this.#failure = undefined;
        this.#firstStart.resolve(addresses);
      },
      onFailed: (failure) => this.#onStartFailed(failure),
    });
    // Unlike 'exit', 'close' comes after the last message, which may blame the settings.
    child.once('close', () => this.#firstStart.resolve(undefined));
    this.#exitCode = new Promise((resolve) => {
      const onEnd = (code: number | null, reason: string): void => {
        resolve(code);
        if (this.#child === child) this.#onExit(reason, clock.now() - startMs);
      };
      child.once('exit', (code, signal) => onEnd(code, signal ?? `exit code ${code}`));
      child.on('error', ({ message }) => onEnd(1, message));
    });
  }

  #onStartFailed({ code, message }: StartFailure): void {
    if (this.#isStopping) return;
    if (settingErrors.includes(code)) {
      const text = `the shard with node ID ${this.nodeId} failed to start: ${message}`;
      this.#firstStart.reject(new HighwaterError(code, text));
    } else {
      this.#runtime.logger.error(
        'shard-failed',
        'A shard cannot start; the others keep running. If its directory is damaged, follow "Repair a shard" in docs/operations/many-cores.md.',
        { shard: this.nodeId, code, reason: message },
      );
    }
    this.#failure = `failed to start (${code}); see the log`;
  }

  #onExit(reason: string, uptimeMs: number): void {
    const { clock, logger } = this.#runtime;
    const wasStable = this.#channel !== undefined && uptimeMs >= stableMs;
    this.#child = undefined;
    this.#channel = undefined;
    if (this.#isStopping) return;
    if (wasStable) this.#backoff.reset();
    const delayMs = this.#backoff.nextDelayMs();
    logger.error('shard-exited', 'The process of a shard exited and will be restarted.', {
      shard: this.nodeId,
      reason,
      delayMs,
    });
    this.#restartTimer = clock.after(delayMs, () => {
      this.#restarts++;
      this.#spawn();
    });
  }
}
