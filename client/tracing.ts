/**
 * OpenTelemetry spans that follow the messaging conventions. `@opentelemetry/api` is an optional
 * peer, so its types must not appear in the exports of this module.
 */
import type * as Otel from '@opentelemetry/api';
import { HighwaterError } from '../proto/model/errors.ts';
import { findRecordError, headerPairs, type ProducerRecord } from './records/producer-record.ts';
import type { ReadRecord } from './records/read-record.ts';
import { preview } from './validation.ts';

interface Position {
  readonly partition: number;
  readonly offset: bigint;
}

export interface Tracing {
  /** Runs `send` in a span, passing it the record with that span's context. */
  send<Sent extends Position>(
    record: ProducerRecord,
    send: (record: ProducerRecord) => Promise<Sent>,
  ): Promise<Sent>;
  /** Like `send`, with one span for all records. */
  sendBatch<Sent>(
    records: readonly ProducerRecord[],
    send: (records: readonly ProducerRecord[]) => Promise<Sent>,
  ): Promise<Sent>;
  /** Adds the active context to a record, without creating a span. */
  propagate(record: ProducerRecord): ProducerRecord;
  /** Runs `handle` in an active span that continues the record's trace. */
  process(group: string, record: ReadRecord, handle: () => unknown): Promise<unknown>;
  /** Runs `handle` in an active span that starts a trace, with a link to that of each record. */
  processBatch(
    group: string,
    records: readonly ReadRecord[],
    handle: () => unknown,
  ): Promise<unknown>;
  /** Starts a span that continues the record's trace, and returns the function that ends it. */
  startProcess(group: string, record: ReadRecord): () => void;
  /** Gives each record a span that lasts until the loop continues or exits. */
  processLoop(group: string, records: AsyncIterator<ReadRecord>): AsyncIterator<ReadRecord>;
}

/** Every 1.x copy of the API shares its registered providers through this global. */
const apiRegistry = Symbol.for('opentelemetry.js.api.1');

/** Returns undefined, without loading anything, unless the application has set up OpenTelemetry. */
export async function loadTracing(
  clientId: string | undefined,
  onFailure: (error: unknown) => void,
): Promise<Tracing | undefined> {
  const registered = Reflect.get(globalThis, apiRegistry) as
    | { readonly trace?: unknown }
    | undefined;
  if (registered?.trace === undefined) return undefined;
  try {
    // Bundlers accept a missing package only if it is imported directly inside a `try`.
    return new OtelTracing(await import('@opentelemetry/api'), clientId);
  } catch (error) {
    onFailure(error);
    return undefined;
  }
}

const headerGetter: Otel.TextMapGetter<ReadRecord> = {
  keys: (record) => record.headers.map(({ key }) => key),
  get: (record, name) => record.header(name)?.toString(),
};

class OtelTracing implements Tracing {
  readonly #api: typeof Otel;
  readonly #tracer: Otel.Tracer;
  readonly #clientId: string | undefined;

  constructor(api: typeof Otel, clientId: string | undefined) {
    this.#api = api;
    this.#tracer = api.trace.getTracer('highwater');
    this.#clientId = clientId;
  }

  send<Sent extends Position>(
    record: ProducerRecord,
    send: (record: ProducerRecord) => Promise<Sent>,
  ): Promise<Sent> {
    const { span, context } = this.#startSend(record?.topic, {});
    return endAfter(this.#api, span, async () => {
      const sent = await send(withHeaders(record, this.#headersFor(context)));
      span.setAttributes(positionAttributes(sent));
      return sent;
    });
  }

  sendBatch<Sent>(
    records: readonly ProducerRecord[],
    send: (records: readonly ProducerRecord[]) => Promise<Sent>,
  ): Promise<Sent> {
    const { span, context } = this.#startSend(commonTopic(records), {
      'messaging.batch.message_count': records.length,
    });
    const headers = this.#headersFor(context);
    return endAfter(this.#api, span, () =>
      send(records.map((record) => withHeaders(record, headers))),
    );
  }

  propagate(record: ProducerRecord): ProducerRecord {
    return withHeaders(record, this.#headersFor(this.#api.context.active()));
  }

  process(group: string, record: ReadRecord, handle: () => unknown): Promise<unknown> {
    const { span, context } = this.#startProcess(group, record);
    return endAfter(this.#api, span, () => this.#api.context.with(context, handle));
  }

  processBatch(
    group: string,
    records: readonly ReadRecord[],
    handle: () => unknown,
  ): Promise<unknown> {
    const { ROOT_CONTEXT, SpanKind } = this.#api;
    const links = records.flatMap((record) => this.#originOf(record).links);
    const attributes = {
      'messaging.consumer.group.name': group,
      'messaging.batch.message_count': records.length,
    };
    const options = { kind: SpanKind.CONSUMER, links, attributes };
    const { span, context } = this.#start('process', commonTopic(records), options, ROOT_CONTEXT);
    return endAfter(this.#api, span, () => this.#api.context.with(context, handle));
  }

  startProcess(group: string, record: ReadRecord): () => void {
    const { span } = this.#startProcess(group, record);
    return () => span.end();
  }

  processLoop(group: string, records: AsyncIterator<ReadRecord>): AsyncIterator<ReadRecord> {
    let current: Otel.Span | undefined;
    const endCurrent = (): void => {
      current?.end();
      current = undefined;
    };
    return {
      next: async () => {
        endCurrent();
        const step = await records.next();
        if (step.done !== true) current = this.#startProcess(group, step.value).span;
        return step;
      },
      return: async () => {
        endCurrent();
        await records.return?.();
        return { value: undefined, done: true };
      },
    };
  }

  #startSend(topic: string | undefined, attributes: Otel.Attributes): StartedSpan {
    const { context, SpanKind } = this.#api;
    return this.#start('send', topic, { kind: SpanKind.PRODUCER, attributes }, context.active());
  }

  #originOf(record: ReadRecord): { parent: Otel.Context; links: Otel.Link[] } {
    const { propagation, trace, ROOT_CONTEXT } = this.#api;
    // The active context belongs to whatever started the consumer, not to this record.
    const parent = propagation.extract(ROOT_CONTEXT, record, headerGetter);
    const creation = trace.getSpanContext(parent);
    return { parent, links: creation === undefined ? [] : [{ context: creation }] };
  }

  #startProcess(group: string, record: ReadRecord): StartedSpan {
    const { SpanKind } = this.#api;
    const { parent, links } = this.#originOf(record);
    const attributes = { 'messaging.consumer.group.name': group, ...positionAttributes(record) };
    return this.#start(
      'process',
      record.topic,
      { kind: SpanKind.CONSUMER, links, attributes },
      parent,
    );
  }

  #start(
    operation: 'send' | 'process',
    topic: string | undefined,
    options: Otel.SpanOptions,
    parent: Otel.Context,
  ): StartedSpan {
    const attributes = {
      'messaging.system': 'highwater',
      'messaging.operation.name': operation,
      'messaging.operation.type': operation,
      'messaging.destination.name': topic,
      'messaging.client.id': this.#clientId,
      ...options.attributes,
    };
    const name = typeof topic === 'string' ? `${operation} ${topic}` : operation;
    const span = this.#tracer.startSpan(name, { ...options, attributes }, parent);
    return { span, context: this.#api.trace.setSpan(parent, span) };
  }

  #headersFor(context: Otel.Context): Readonly<Record<string, string>> {
    const headers = {};
    this.#api.propagation.inject(context, headers);
    return headers;
  }
}

interface StartedSpan {
  readonly span: Otel.Span;
  /** The parent context with `span` as its current span. */
  readonly context: Otel.Context;
}

async function endAfter<Result>(
  api: typeof Otel,
  span: Otel.Span,
  work: () => Promise<Result> | Result,
): Promise<Result> {
  try {
    return await work();
  } catch (caught) {
    const error = Error.isError(caught) ? caught : { name: '_OTHER', message: preview(caught) };
    span.recordException(error);
    span.setAttribute('error.type', error instanceof HighwaterError ? error.code : error.name);
    span.setStatus({ code: api.SpanStatusCode.ERROR, message: error.message });
    throw caught;
  } finally {
    span.end();
  }
}

function commonTopic(records: readonly { readonly topic: string }[]): string | undefined {
  const first = records[0]?.topic;
  return records.every((record) => record?.topic === first) ? first : undefined;
}

/** A send with acks=none has no offset. */
function positionAttributes({ partition, offset }: Position): Otel.Attributes {
  return {
    'messaging.destination.partition.id': String(partition),
    'messaging.highwater.offset': offset < 0n ? undefined : Number(offset),
  };
}

/**
 * Copies a record with more headers. A record that already has a trace context keeps it, as the
 * conventions require, and an invalid one is left for the producer to reject.
 */
function withHeaders(
  record: ProducerRecord,
  added: Readonly<Record<string, string>>,
): ProducerRecord {
  if (findRecordError(record) !== undefined) return record;
  const own = headerPairs(record.headers ?? []);
  const has = (name: string): boolean => own.some(([key]) => key === name);
  if (has('traceparent')) return record;
  const { topic, key, value, partition, timestamp } = record;
  return {
    topic,
    key,
    value,
    headers: [...own, ...Object.entries(added).filter(([name]) => !has(name))],
    ...(partition === undefined ? {} : { partition }),
    ...(timestamp === undefined ? {} : { timestamp }),
  };
}
