/**
 * Streams a topic to browsers as server-sent events. An event's ID is its offset, which `EventSource`
 * sends back when it reconnects. So it continues on any instance, without a gap or a repeat.
 *
 * The topic has one partition. With several, serve one partition per request.
 */

import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { startCluster } from 'highwater/testing';
import { codecs, connect, defineTopic, type RecordOf } from 'highwater-client';

const scores = defineTopic({ name: 'scores', partitions: 1, value: codecs.json<string>() });

await using cluster = await startCluster({ nodes: 1 });
await using hw = await connect({ brokers: cluster.brokers });
await hw.ensure([scores]);

async function streamScores(request: IncomingMessage, response: ServerResponse): Promise<void> {
  const lastId = String(request.headers['last-event-id'] ?? '');
  if (!/^\d{0,15}$/.test(lastId)) return void response.writeHead(400).end('invalid Last-Event-ID');
  await using reader = hw.reader({
    topic: scores,
    from: lastId === '' ? { last: 1 } : { offset: BigInt(lastId) + 1n },
    // Retention may have deleted the next event while the browser was away.
    onOutOfRange: 'earliest',
    // Without this, a browser would fail on the same record at every reconnect.
    onInvalid: (error) => console.warn(error.message),
    maxPrefetchBytes: 64 * 1024,
  });
  response.on('close', () => void reader.close());
  response.writeHead(200, { 'content-type': 'text/event-stream', 'cache-control': 'no-store' });
  response.flushHeaders();
  // A pipeline reads only as fast as the browser does. After an error, the browser reconnects.
  await pipeline(toEvents(reader), response).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ERR_STREAM_PREMATURE_CLOSE') console.error(error);
  });
}

async function* toEvents(records: AsyncIterable<RecordOf<typeof scores>>) {
  for await (const { offset, value } of records)
    yield `id: ${offset}\ndata: ${JSON.stringify(value)}\n\n`;
}

await using server = createServer((request, response) => void streamScores(request, response));
await once(server.listen(0, '127.0.0.1'), 'listening');
const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

/** Stands in for a browser's `new EventSource(url)`. It disconnects after some events, and returns the last ID. */
async function watch(count: number, lastId = ''): Promise<string> {
  const { body } = await fetch(url, { headers: { 'last-event-id': lastId } });
  let text = '';
  for await (const chunk of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    text += chunk;
    if (text.split('\n\n').length > count) break;
  }
  const events = [...text.matchAll(/id: (.*)\ndata: (.*)\n\n/g)];
  for (const [, id, data] of events) console.log(`event ${id}: ${data}`);
  return events.at(-1)?.[1] ?? lastId;
}

const producer = hw.producer();
const publish = (...values: string[]) =>
  producer.sendBatch(values.map((value) => ({ topic: scores, value })));

await publish('0:0', '1:0');
const lastId = await watch(1);
console.log('two goals while the browser is offline');
await publish('1:1', '2:1');
await watch(2, lastId);
server.closeAllConnections();
