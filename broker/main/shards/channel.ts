/**
 * Both ends of the IPC channel between a supervisor and a shard. The shard announces its start and
 * then answers queries about its readiness and metrics. When the channel closes, it shuts down
 * (see `cli.ts`), so it cannot outlive its supervisor.
 */
import type { ChildProcess } from 'node:child_process';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { HttpCaller } from '../../listeners/http/access.ts';
import type { ScrapeResult } from '../../listeners/http/monitoring-routes.ts';
import type { Environment } from '../config.ts';
import type { RunningNode } from '../node.ts';

/** Carries a shard's settings, since a command line would show passwords to other users. */
const settingsVariable = 'HIGHWATER_SHARD_SETTINGS';
/** With 16 KiB of headers at most in each, this limits what queues up for a shard that hangs. */
const maxPendingScrapes = 32;
/** Below the usual timeouts of probes (1 s) and scrapers (10 s), so that they learn the reason. */
const readinessTimeoutMs = 900;
const scrapeTimeoutMs = 5_000;

type Query =
  | { readonly kind: 'readiness' }
  | { readonly kind: 'scrape'; readonly id: number; readonly caller: HttpCaller };

/** The error that ended a shard's start-up. */
export type StartFailure = Pick<HighwaterError, 'code' | 'message'>;

interface StartListener {
  onStarted(addresses: RunningNode['addresses']): void;
  onFailed(failure: StartFailure): void;
}

type Report =
  | { readonly kind: 'failed'; readonly failure: StartFailure }
  | { readonly kind: 'started'; readonly addresses: RunningNode['addresses'] }
  | { readonly kind: 'readiness'; readonly reasons: readonly string[] }
  | { readonly kind: 'scrape'; readonly id: number; readonly result: ScrapeResult };

export function shardEnvironment(
  environment: Environment,
  settings: ReadonlyMap<string, string>,
): Environment {
  return { ...environment, [settingsVariable]: JSON.stringify([...settings]) };
}

/** Returns the settings from the supervisor, or undefined if this process is not a shard. */
export function inheritedSettings(
  environment: Environment,
): ReadonlyMap<string, string> | undefined {
  const text = environment[settingsVariable];
  return text === undefined ? undefined : new Map(JSON.parse(text) as [string, string][]);
}

/** Runs the shard's end of the channel. */
export function answerSupervisor(node: RunningNode): void {
  const send = (report: Report): void => void process.send?.(report, ignoreClosedChannel);
  process.on('message', (query: Query) => {
    if (query.kind === 'readiness')
      return send({ kind: 'readiness', reasons: node.readiness.reasons });
    void node
      .scrape(query.caller)
      .catch(() => ({ status: 500, text: `node ${node.nodeId} failed to collect its metrics\n` }))
      .then((result) => send({ kind: 'scrape', id: query.id, result }));
  });
  send({ kind: 'started', addresses: node.addresses });
}

/** Tells the supervisor why this shard cannot start, and rethrows the error. */
export async function reportStartFailure(caught: unknown): Promise<never> {
  const { code, message } = HighwaterError.from(caught);
  const report: Report = { kind: 'failed', failure: { code, message } };
  await new Promise((resolve) => process.send?.(report, resolve) ?? resolve(undefined));
  throw caught;
}

/** The supervisor's end of the channel to one process. Queries yield undefined if it is too slow. */
export class ShardChannel {
  readonly #child: ChildProcess;
  readonly #clock: Clock;
  readonly #scrapes = new Map<number, (result: ScrapeResult) => void>();
  #lastScrapeId = 0;
  /** All probes share the query in flight, so a flood of them cannot fill the channel. */
  #readiness: Promise<readonly string[] | undefined> | undefined;
  #resolveReadiness: ((reasons: readonly string[]) => void) | undefined;

  constructor(child: ChildProcess, clock: Clock, listener: StartListener) {
    this.#child = child;
    this.#clock = clock;
    child.on('message', (report: Report) => {
      switch (report.kind) {
        case 'started':
          listener.onStarted(report.addresses);
          break;
        case 'failed':
          listener.onFailed(report.failure);
          break;
        case 'readiness':
          this.#resolveReadiness?.(report.reasons);
          this.#readiness = undefined;
          break;
        case 'scrape':
          this.#scrapes.get(report.id)?.(report.result);
          this.#scrapes.delete(report.id);
          break;
      }
    });
  }

  readiness(): Promise<readonly string[] | undefined> {
    this.#readiness ??= this.#ask<readonly string[]>(
      { kind: 'readiness' },
      readinessTimeoutMs,
      (resolve) => {
        this.#resolveReadiness = resolve;
      },
    );
    return this.#readiness;
  }

  async scrape(caller: HttpCaller): Promise<ScrapeResult | undefined> {
    if (this.#scrapes.size >= maxPendingScrapes) return undefined;
    const id = ++this.#lastScrapeId;
    return this.#ask<ScrapeResult>({ kind: 'scrape', id, caller }, scrapeTimeoutMs, (resolve) =>
      this.#scrapes.set(id, resolve),
    );
  }

  #ask<Answer>(
    query: Query,
    timeoutMs: number,
    register: (resolve: (answer: Answer) => void) => void,
  ): Promise<Answer | undefined> {
    return new Promise((resolve) => {
      const timer = this.#clock.after(timeoutMs, () => resolve(undefined));
      register((answer) => {
        timer.cancel();
        resolve(answer);
      });
      this.#child.send(query, ignoreClosedChannel);
    });
  }
}

/** Without a callback, sending on a closed channel would emit an error event. */
function ignoreClosedChannel(): void {}
