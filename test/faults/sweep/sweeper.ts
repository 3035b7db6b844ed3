/** Sends the cases of an operation in each of its states, and judges the responses. */
import { randomUUID } from 'node:crypto';
import { crc32c } from '../../../proto/records/crc32c.ts';
import { Caller, type Outcome, search } from './caller.ts';
import { type Attempt, type Case, fieldCases } from './cases.ts';
import { eventually } from './cluster.ts';
import { fieldsOf, type Operation, operationNamed } from './operations.ts';
import type { Report } from './report.ts';
import { encodeCase, type Values } from './requests.ts';
import { commonSteps, type Fixture, type State, statesOf } from './states.ts';

/** Which cases to send, besides the valid request of each state. */
export interface Sample {
  /** One case in this many. */
  readonly oneIn: number;
  readonly seed: number;
  readonly labels: RegExp;
}

const timeoutMs = 60_000;
/** A boundary value can rightly make these wait, or get no response. That is not a failure. */
const waitingOperations =
  /Fetch(Records|Stream)?$|Watch|Await|Receive|Work$|Join|GetMetadata|AcquireLock|Produce(Stream)?$/;
const patienceMs = 500;
const slowStatesAtOnce = 24;

export class Sweeper implements AsyncDisposable {
  readonly #callers: Readonly<Record<'sweep' | 'admin' | 'nobody', Caller>>;
  readonly #topicIds: Fixture['topicIds'];
  readonly #report: Report;
  readonly #sample: Sample;
  /** The fields that a newer version of an operation has covered. */
  readonly #swept = new Set<string>();

  constructor(address: string, topicIds: Fixture['topicIds'], report: Report, sample: Sample) {
    const as = (user: string) => new Caller(address, user);
    this.#callers = { sweep: as('sweep'), admin: as('admin'), nobody: as('nobody') };
    this.#topicIds = topicIds;
    this.#report = report;
    this.#sample = sample;
  }

  async sweep(operation: Operation): Promise<void> {
    const version = 'api' in operation.wire ? ` v${operation.wire.version}` : '';
    for (const state of statesOf(operation.name)) {
      const title = `${operation.name}${version} with ${state.name}`;
      await this.#report.step(title, () => this.#sweepState(operation, state, title));
    }
    for (const { path } of fieldsOf(operation.request)) this.#swept.add(operation.name + path);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const caller of Object.values(this.#callers)) await caller[Symbol.asyncDispose]();
  }

  async #sweepState(operation: Operation, state: State, title: string): Promise<void> {
    const cases = this.#cases(operation, state, title);
    const prepared: Values[] = [];
    const nextValues = async (): Promise<Values> => {
      for (const caller of Object.values(this.#callers)) caller.closeStreams();
      const length = state.isSlow ? Math.min(slowStatesAtOnce, 2 * cases.length + 1) : 1;
      if (prepared.length === 0)
        prepared.push(...(await Promise.all(Array.from({ length }, () => this.#prepare(state)))));
      return prepared.pop() ?? {};
    };
    // Unless this gets through, the cases below would test only the validation of some other field.
    await this.#sendValid(operation, state, await nextValues(), []);
    for (const attempts of cases)
      for (const attempt of attempts) {
        const values = { ...(await nextValues()), ...attempt.values?.() };
        this.#report.begin(`${title}: ${attempt.label}`);
        if (await this.#attempt(operation, state, values, attempt)) break;
      }
  }

  #cases(operation: Operation, state: State, title: string): Case[] {
    const { oneIn, seed, labels } = this.#sample;
    const fields = fieldsOf(operation.request);
    const fresh = fields.filter(({ path }) => !this.#swept.has(operation.name + path));
    // A list of partitions behaves differently under a topic's name than under its ID.
    const parents = fresh
      .filter(({ shape }) => shape.kind === 'name')
      .map(({ path }) => path.split('[]')[0]);
    const generated = fields
      .filter(
        (field) =>
          fresh.includes(field) ||
          (field.shape.kind === 'list' && parents.includes(field.path.split('[]')[0])),
      )
      .filter(({ path }) => state.fields?.test(path) ?? true)
      .flatMap((field) => fieldCases(operation, field, state.maxItems ?? Number.POSITIVE_INFINITY));
    const listed = fresh.length === fields.length ? (state.cases ?? []) : [];
    return [...generated, ...listed].filter(([first]) => {
      const label = `${title}: ${first?.label}`;
      return labels.test(label) && (crc32c(Buffer.from(label)) + seed) % oneIn === 0;
    });
  }

  #callerFor(state: State): Caller {
    return state.isAdministrative ? this.#callers.admin : this.#callers.sweep;
  }

  async #prepare(state: State): Promise<Values> {
    const fixture: Fixture = {
      topicIds: this.#topicIds,
      call: (name, values, ...fields) =>
        this.#sendValid(
          operationNamed(name),
          state,
          { ...values, requestId: randomUUID() },
          fields,
        ),
    };
    const values = {};
    for (const step of [...commonSteps, ...state.steps])
      Object.assign(values, typeof step === 'function' ? await step(values, fixture) : step);
    return values;
  }

  /** Repeats the request while the state settles, as a client would, until the response has `fields`. */
  async #sendValid(
    operation: Operation,
    state: State,
    values: Values,
    fields: string[],
  ): Promise<Values> {
    const request = encodeCase(operation, values);
    const result = await eventually(async () => {
      const { code, message, response } = await this.#callerFor(state).send(
        operation,
        request,
        timeoutMs,
      );
      const text = `${code}: ${message}`;
      if (code !== undefined && !state.refusal?.test(text)) {
        const error = new Error(`a valid ${operation.name} failed with ${text}`);
        if (/LEADER|COORDINATOR|CONCURRENT|OVERLOADED|NOT_AVAILABLE/.test(code)) throw error;
        return error;
      }
      const found = fields.map(
        (field) => [field, search(response, (struct) => struct[field])] as const,
      );
      if (found.every(([, value]) => value !== undefined)) return Object.fromEntries(found);
      throw new Error(`the response to ${operation.name} lacks one of ${fields.join(', ')}`);
    }, 20_000);
    if (result instanceof Error) throw result;
    return result;
  }

  /** Resolves to whether the request was accepted. */
  async #attempt(
    operation: Operation,
    state: State,
    values: Values,
    attempt: Attempt,
  ): Promise<boolean> {
    const { change, isDenied } = attempt;
    const caller = isDenied ? this.#callers.nobody : this.#callerFor(state);
    // A member's other messages are valid only after its hello.
    const followsHello = operation.name === 'Join' && !change?.path.startsWith('.hello');
    const opening = followsHello ? encodeCase(operation, values) : undefined;
    const request = encodeCase(
      operation,
      followsHello ? { ...values, hello: null } : values,
      change,
    );
    const mayWait = waitingOperations.test(operation.name);
    const outcome = await caller.send(
      operation,
      request,
      mayWait ? patienceMs + Math.min(request.length >> 6, 5_000) : timeoutMs,
      opening,
    );
    this.#report.count(outcome);
    // Before a client has signed in, a large request closes its connection.
    if (!operation.name.includes('Sasl')) this.#judge(operation, outcome);
    if (outcome.code !== undefined) return false;
    await Promise.all(
      (state.readers ?? []).map(operationNamed).map(async (reader) => {
        const query = encodeCase(reader, { ...values, 'groups.topics': null, '.partitions': null });
        this.#judge(reader, await this.#callers.admin.send(reader, query, timeoutMs));
      }),
    );
    return true;
  }

  #judge({ name }: Operation, { code = '', message = '' }: Outcome): void {
    if (['INTERNAL', 'CONNECTION_LOST', 'UNKNOWN_SERVER_ERROR'].includes(code))
      this.#report.fail(`${name} ended in ${code}: ${message}`);
  }
}
