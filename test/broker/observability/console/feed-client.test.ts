import { expect, it } from 'vitest';
import { FeedClient } from '../../../../broker/observability/console/feed-client.ts';

/** As a response of the HTTP side: an end waits for what the browser has not taken. */
class Sink {
  writableLength = 0;
  isClosed = false;
  write(text: string): boolean {
    this.writableLength += text.length;
    return true;
  }
  end(): void {
    this.isClosed = this.writableLength === 0;
  }
  destroy(): void {
    this.isClosed = true;
  }
}

const MiB = 1024 * 1024;

it('a browser that does not read gets nothing more, and a snapshot once it reads again', () => {
  const sink = new Sink();
  const client = new FeedClient(sink);
  client.needsWhole = false;
  sink.writableLength = 5 * MiB;
  expect(client.canTake(0)).toBe(false);
  expect(client.canTake(1_000)).toBe(false);
  sink.writableLength = 0;
  expect(client.canTake(2_000)).toBe(true);
  expect(client.needsWhole).toBe(true);
  expect(sink.isClosed).toBe(false);
});

it('a browser that reads nothing for half a minute is let go', () => {
  const sink = new Sink();
  const client = new FeedClient(sink);
  sink.writableLength = 5 * MiB;
  expect(client.canTake(0)).toBe(false);
  expect(client.canTake(31_000)).toBe(false);
  expect(sink.isClosed).toBe(true);
});

it('a browser that takes long for a large snapshot is not let go while it reads', () => {
  const sink = new Sink();
  const client = new FeedClient(sink);
  for (let second = 0; second < 100; second++) {
    sink.writableLength = (50 - second / 2) * MiB;
    expect(client.canTake(second * 1_000)).toBe(false);
  }
  expect(sink.isClosed).toBe(false);
  sink.writableLength = 0;
  expect(client.canTake(100_000)).toBe(true);
});
