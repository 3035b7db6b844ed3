import { context, propagation, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import {
  CompositePropagator,
  W3CBaggagePropagator,
  W3CTraceContextPropagator,
} from '@opentelemetry/core';
import {
  InMemorySpanExporter,
  SimpleSpanProcessor,
  TracerProvider,
} from '@opentelemetry/sdk-trace';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../client/index.ts';
import { startDevCluster } from '../../tools/testing/dev-cluster.ts';
import { nextRecord, readAll } from './support/records.ts';

let cluster: Awaited<ReturnType<typeof startDevCluster>>;

beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
});
afterAll(() => cluster.close());

/** Registers the SDK for one test, and returns a lookup of finished spans by name. */
function startSdk() {
  const exporter = new InMemorySpanExporter();
  const spanProcessors = [new SimpleSpanProcessor({ exporter })];
  trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors }));
  context.setGlobalContextManager(new AsyncLocalStorageContextManager());
  const propagators = [new W3CTraceContextPropagator(), new W3CBaggagePropagator()];
  propagation.setGlobalPropagator(new CompositePropagator({ propagators }));
  onTestFinished(() => {
    for (const api of [trace, context, propagation]) api.disable();
  });
  return (name: string) => exporter.getFinishedSpans().filter((span) => span.name === name);
}

async function connectWithTopics(topics: readonly string[], tracing = true) {
  const hw = await connect({ brokers: cluster.brokers, clientId: 'shop', tracing });
  onTestFinished(() => hw.close());
  for (const name of topics)
    await hw.admin.createTopic({ name, partitions: 1, replicationFactor: 1 });
  return hw;
}

describe('tracing', () => {
  it("continues the sender's trace in a queue's loop and handler", async () => {
    const spans = startSdk();
    const hw = await connectWithTopics(['jobs']);
    await hw.admin.createQueue({ name: 'mail', topics: ['jobs'] });
    await hw.producer().send({ topic: 'jobs', value: 'x', deliverAt: Date.UTC(2020, 0) });
    for await (const job of hw.queue('mail')) {
      expect(String(job.header('highwater.deliver-at'))).toBe('1577836800000');
      await job.retry({ afterMs: 0 });
      break;
    }
    const worker = hw.queue('mail');
    await worker.run(() => void worker.close());
    const traceId = spans('send jobs')[0]?.spanContext().traceId;
    expect(spans('process jobs').map((span) => span.spanContext().traceId)).toEqual([
      traceId,
      traceId,
    ]);
  });

  it("links the span of a batch handler to each record's trace", async () => {
    const spans = startSdk();
    const hw = await connectWithTopics(['rows']);
    for (const value of ['a', 'b']) await hw.producer().send({ topic: 'rows', value });
    const consumer = hw.consumer({ group: 'loader', topics: ['rows'], from: 'earliest' });
    await consumer.run(() => void consumer.close(), { batch: { maxRecords: 2, maxWaitMs: '1h' } });
    const [span] = spans('process rows');
    expect(span?.attributes['messaging.batch.message_count']).toBe(2);
    expect(span?.links.map((link) => link.context.spanId)).toEqual(
      spans('send rows').map((sent) => sent.spanContext().spanId),
    );
  });

  it('continues one trace from the sender through each attempt to the dead letter', async () => {
    const spans = startSdk();
    const hw = await connectWithTopics(['orders', 'failed']);
    const request = trace.getTracer('test').startSpan('request');
    await context.with(trace.setSpan(context.active(), request), () =>
      hw.producer().send({ topic: 'orders', value: 'x', headers: { source: 'web' } }),
    );
    const active: unknown[] = [];
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const running = consumer.run(
      async () => {
        await Promise.resolve();
        active.push(trace.getActiveSpan()?.spanContext());
        throw new RangeError('no stock');
      },
      { retry: { retries: 1, initialDelayMs: 1 }, deadLetter: { topic: 'failed' } },
    );
    const copy = await nextRecord(hw.reader({ topic: 'failed' }));
    await Promise.all([consumer.close(), running]);

    const [sent] = spans('send orders');
    const { traceId, spanId } = sent?.spanContext() ?? {};
    const attributes = {
      'messaging.system': 'highwater',
      'messaging.client.id': 'shop',
      'messaging.destination.name': 'orders',
      'messaging.destination.partition.id': '0',
      'messaging.highwater.offset': 0,
    };
    expect(sent).toMatchObject({
      kind: SpanKind.PRODUCER,
      parentSpanContext: request.spanContext(),
      attributes: { ...attributes, 'messaging.operation.type': 'send' },
    });
    const attempt = {
      kind: SpanKind.CONSUMER,
      parentSpanContext: { traceId, spanId },
      links: [{ context: { spanId } }],
      status: { code: SpanStatusCode.ERROR, message: 'no stock' },
      attributes: {
        ...attributes,
        'messaging.consumer.group.name': 'billing',
        'error.type': 'RangeError',
      },
    };
    expect(spans('process orders')).toMatchObject([attempt, attempt]);
    expect(active).toEqual(spans('process orders').map((span) => span.spanContext()));
    expect(String(copy.header('traceparent'))).toBe(`00-${traceId}-${spanId}-01`);
    expect(String(copy.header('source'))).toBe('web');
  });

  it('traces a batch and a loop, and starts a new trace after a malformed traceparent', async () => {
    const spans = startSdk();
    const hw = await connectWithTopics(['bills']);
    await hw
      .producer()
      .sendBatch([{ topic: 'bills' }, { topic: 'bills', headers: { traceparent: 'oops' } }]);
    for await (const { offset } of hw.consumer({
      group: 'mail',
      topics: ['bills'],
      from: 'earliest',
    }))
      if (offset === 1n) break;
    const [sent] = spans('send bills');
    expect(sent?.attributes['messaging.batch.message_count']).toBe(2);
    expect(spans('process bills').map((span) => span.parentSpanContext?.spanId)).toEqual([
      sent?.spanContext().spanId,
      undefined,
    ]);
  });

  it('records the error code of a failed send', async () => {
    const spans = startSdk();
    const hw = await connectWithTopics([]);
    await expect(hw.producer().send({ topic: 'late', timestamp: -1 })).rejects.toThrow(
      /timestamp -1/,
    );
    expect(spans('send late')[0]?.attributes['error.type']).toBe('INVALID_REQUEST');
  });

  it('adds headers to bulk writes, but not without an SDK or when turned off', {
    tags: 'slow',
  }, async () => {
    const withoutSdk = await connectWithTopics(['events']);
    startSdk();
    const traced = trace.setSpan(context.active(), trace.getTracer('test').startSpan('import'));
    for (const hw of [
      withoutSdk,
      await connectWithTopics([], false),
      await connectWithTopics([]),
    ]) {
      const writer = hw.producer().writer();
      await context.with(traced, () => writer.write({ topic: 'events' }));
      await writer.flush();
    }
    const records = await readAll(withoutSdk, { topic: 'events', to: 'latest' });
    expect(records.map(({ headers }) => headers.length)).toEqual([0, 0, 1]);
  });
});
