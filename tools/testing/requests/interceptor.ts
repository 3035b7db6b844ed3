/**
 * Decides what becomes of each request to a test cluster, whatever its protocol. The wrappers around
 * the two listeners describe a request, and say how to serve it, refuse it or close its connection.
 */

import {
  invalidRequest,
  validateChoice,
  validateCount,
  validatePartition,
} from '../../../client/validation.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { plural } from '../../lib/command-line/output.ts';
import { checkName, checkOptions } from '../arguments.ts';
import { listSome, NotYet, type WaitOptions, type Waits } from '../helpers/wait.ts';
import type { ClientActivity } from './client-activity.ts';
import { type ChosenError, chooseError } from './error-names.ts';
import {
  type Fault,
  type FaultHit,
  type RequestFaults,
  type RequestKind,
  type RequestSelector,
  requestKinds,
} from './fault.ts';

/** The node whose listeners are wrapped. */
export interface InterceptedNode {
  readonly interceptor: Interceptor;
  readonly node: number;
  readonly image: () => MetadataImage;
}

export type NamedTarget = FaultHit['partitions'][number];

export interface Refusal extends ChosenError {
  /** Whether the fault is meant for this part of a request. */
  readonly selects: (target: NamedTarget) => boolean;
}

type MaybePromise<Value> = Value | Promise<Value>;

export interface Exchange<Response> {
  readonly line: RequestLine;
  /** Set for a request that is served even during a reset. */
  readonly passesReset?: boolean;
  serve(): MaybePromise<Response>;
  /** Serves the request, and settles when its response would be sent. Defaults to `serve`. */
  serveUnanswered?(): Promise<unknown>;
  refuse(refusal: Refusal): MaybePromise<Response>;
  disconnect(): MaybePromise<Response>;
}

type Effect =
  | { readonly kind: 'fail'; readonly error: ChosenError }
  | { readonly kind: 'loseResponse' | 'hold' | 'disconnect' };

const selectorNames = ['request', 'topic', 'partition', 'group', 'clientId', 'times'] as const;
/** Clients send these by themselves, so they do not show that a test is still running. */
const backgroundKinds = new Set<RequestKind>([
  'Metadata',
  'Heartbeat',
  'OffsetCommit',
  'ShareFetch',
]);

export class Interceptor {
  readonly activity: ClientActivity;
  readonly faults: RequestFaults = {
    fail: (fault) => {
      const { error, ...selector } = checkOptions(fault, [...selectorNames, 'error'], 'fail');
      return this.#add(selector, { kind: 'fail', error: chooseError(error) });
    },
    loseResponse: (selector) => this.#add(selector, { kind: 'loseResponse' }),
    hold: (selector) => this.#add(selector, { kind: 'hold' }),
    disconnect: (selector) => this.#add(selector, { kind: 'disconnect' }),
  };
  readonly #waits: Waits;
  readonly #onActivity: () => void;
  readonly #armed = new Set<ArmedFault>();
  /** Set while the cluster is being reset. */
  #pause: Promise<boolean> | undefined;

  constructor(waits: Waits, activity: ClientActivity, onActivity: () => void) {
    this.#waits = waits;
    this.activity = activity;
    this.#onActivity = onActivity;
  }

  /** Serves synchronously if no fault selects the request, which keeps pipelined requests in order. */
  run<Response>(request: FaultHit, exchange: Exchange<Response>): MaybePromise<Response> {
    if (!backgroundKinds.has(request.request)) this.#onActivity();
    const { line } = exchange;
    const fault = this.#armed.values().find((each) => each.claim(request));
    if (fault === undefined)
      return line.run(exchange.passesReset ? undefined : this.#pause, () => exchange.serve());
    const { effect } = fault;
    if (effect.kind === 'loseResponse')
      return line.run(undefined, async () => {
        // The error is part of the response that is lost.
        await Promise.try(() => exchange.serveUnanswered?.() ?? exchange.serve()).catch(
          () => undefined,
        );
        fault.record(request);
        return exchange.disconnect();
      });
    fault.record(request);
    if (effect.kind === 'fail')
      return line.run(undefined, () =>
        exchange.refuse({ ...effect.error, selects: (target) => fault.selects(target) }),
      );
    if (effect.kind === 'disconnect') return line.run(undefined, () => exchange.disconnect());
    return line.run(fault.released, (mayGoOn) =>
      mayGoOn ? exchange.serve() : exchange.disconnect(),
    );
  }

  /** Ends all faults. The requests that they hold belong to a test that is over, so they are dropped. */
  reset(): void {
    for (const fault of this.#armed) fault.end(false);
  }

  /** Like `reset`, and holds all further requests until the result is called. */
  resetAndHold(): () => void {
    this.reset();
    const { promise, resolve } = Promise.withResolvers<boolean>();
    this.#pause = promise;
    return () => {
      if (this.#pause === promise) this.#pause = undefined;
      resolve(true);
    };
  }

  #add(selector: RequestSelector, effect: Effect): Fault {
    this.#onActivity();
    const fault = new ArmedFault(checkSelector(selector, effect.kind), effect);
    this.#armed.add(fault);
    void fault.released.then(() => this.#armed.delete(fault));
    const release = (): void => fault.end(true);
    return {
      get fired() {
        return fault.hits.length > 0;
      },
      get hits() {
        return [...fault.hits];
      },
      wait: async (options: WaitOptions = {}) =>
        this.#waits.begin(options, 'wait').until(fault.subject, () => fault.requireFired()),
      release,
      [Symbol.dispose]: release,
    };
  }
}

/** Keeps the requests of one connection or stream in order while one of them is held. */
export class RequestLine {
  #last: Promise<boolean> | undefined;

  /** Calls `start` once `gate` and the gates of all earlier requests have opened, with whether all said yes. */
  run<Result>(
    gate: Promise<boolean> | undefined,
    start: (mayGoOn: boolean) => MaybePromise<Result>,
  ): MaybePromise<Result> {
    if (gate === undefined && this.#last === undefined) return start(true);
    const turn = Promise.all([this.#last, gate]).then((gates) => !gates.includes(false));
    this.#last = turn;
    return turn.then((mayGoOn) => {
      if (this.#last === turn) this.#last = undefined;
      return start(mayGoOn);
    });
  }
}

class ArmedFault {
  readonly effect: Effect;
  readonly hits: FaultHit[] = [];
  /** Resolves to false if held requests must be dropped. */
  readonly released: Promise<boolean>;
  readonly #release: (mayGoOn: boolean) => void;
  readonly #selector: RequestSelector;
  readonly #times: number;
  #unclaimed: number;
  /** Descriptions of the latest requests that it did not select. */
  readonly #passed = new Set<string>();

  constructor(selector: RequestSelector, effect: Effect) {
    this.#selector = selector;
    this.effect = effect;
    this.#times = selector.times ?? 1;
    this.#unclaimed = this.#times;
    ({ promise: this.released, resolve: this.#release } = Promise.withResolvers<boolean>());
  }

  get subject(): string {
    const { request, times: _, ...fields } = this.#selector;
    const given = Object.entries(fields).filter(([, value]) => value !== undefined);
    const conditions = given.map(([name, value]) => `${name} ${JSON.stringify(value)}`).join(', ');
    return `a fault to hit ${plural(this.#wanted, `${request} request`)}${conditions && ` with ${conditions}`}`;
  }

  selects({ topic, partition }: NamedTarget): boolean {
    const wanted = this.#selector;
    return (wanted.topic ?? topic) === topic && (wanted.partition ?? partition) === partition;
  }

  /** Uses up one of the fault's times if it selects the request. */
  claim(request: FaultHit): boolean {
    if (this.#unclaimed === 0) return false;
    const { topic, partition, group, clientId = request.clientId } = this.#selector;
    const isSelected =
      request.request === this.#selector.request &&
      request.clientId === clientId &&
      (group === undefined || request.groups.includes(group)) &&
      ((topic ?? partition) === undefined || request.partitions.some((each) => this.selects(each)));
    if (isSelected) this.#unclaimed--;
    else if (this.#passed.size < 100) this.#passed.add(describeRequest(request));
    return isSelected;
  }

  record(request: FaultHit): void {
    this.hits.push(request);
    if (this.hits.length === this.#times && this.effect.kind !== 'hold') this.end(true);
  }

  end(mayGoOn: boolean): void {
    this.#unclaimed = 0;
    this.#release(mayGoOn);
  }

  requireFired(): readonly FaultHit[] {
    if (this.hits.length >= this.#wanted) return [...this.hits];
    const isSameKind = (text: string) => Number(text.startsWith(this.#selector.request));
    const passed = [...this.#passed].sort((a, b) => isSameKind(b) - isSameKind(a));
    const others =
      passed.length === 0 ? 'no other request came' : `others came: ${listSome(passed)}`;
    const hint =
      this.#selector.request === 'Fetch' ? '. A fetch counts only if it finds records' : '';
    throw new NotYet(`it has hit ${this.hits.length}, and ${others}${hint}`);
  }

  get #wanted(): number {
    return Number.isFinite(this.#times) ? this.#times : 1;
  }
}

function checkSelector(selector: RequestSelector, label: string): RequestSelector {
  const { request, partition, times = 1 } = checkOptions(selector, selectorNames, label);
  validateChoice(request, Object.keys(requestKinds) as RequestKind[], `${label}: request`);
  const named: readonly string[] = requestKinds[request];
  for (const field of ['topic', 'partition', 'group'] as const)
    if (selector[field] !== undefined && !named.includes(field))
      throw invalidRequest(
        `${label}: ${request} requests name no ${field}; select them by ${[...named, 'clientId'].join(' or ')}`,
      );
  for (const field of ['topic', 'group', 'clientId'] as const)
    if (selector[field] !== undefined) checkName(selector[field], field);
  if (partition !== undefined) validatePartition(partition);
  if (times !== Number.POSITIVE_INFINITY) validateCount(times, 1, 'times');
  return { ...selector };
}

function describeRequest({ request, clientId, groups, partitions }: FaultHit): string {
  const names = partitions.map(({ topic, partition }) =>
    partition === undefined ? topic : `${topic}/${partition}`,
  );
  const subjects = [...groups.map((group) => `group "${group}"`), ...names];
  return `${request}${subjects.length === 0 ? '' : ` for ${listSome(subjects, 3)}`} from client "${clientId}"`;
}
