import { describe, expect, it } from 'vitest';
import { FeedClient } from '../../../../tools/console/server/live-feed.ts';

/** Like an HTTP response, `end` only closes once the buffered data has been read. */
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

describe('web console live feed', () => {
  it('skips deltas for a slow browser and sends a snapshot once it catches up', () => {
    const sink = new Sink();
    const client = new FeedClient(sink);
    const update = () => client.update(['delta'], () => ['snapshot']);
    update();
    sink.writableLength = 5 * MiB;
    expect(client.isWritable(0)).toBe(false);
    expect(client.isWritable(1_000)).toBe(false);
    sink.writableLength = 0;
    expect(client.isWritable(2_000)).toBe(true);
    update();
    expect(sink.writableLength).toBe('snapshot'.length);
    expect(sink.isClosed).toBe(false);
  });

  it('disconnects a browser that reads nothing for 30 s', () => {
    const sink = new Sink();
    const client = new FeedClient(sink);
    sink.writableLength = 5 * MiB;
    expect(client.isWritable(0)).toBe(false);
    expect(client.isWritable(31_000)).toBe(false);
    expect(sink.isClosed).toBe(true);
  });

  it('keeps a browser that is slowly reading a large snapshot', () => {
    const sink = new Sink();
    const client = new FeedClient(sink);
    for (let second = 0; second < 100; second++) {
      sink.writableLength = (50 - second / 2) * MiB;
      expect(client.isWritable(second * 1_000)).toBe(false);
    }
    expect(sink.isClosed).toBe(false);
    sink.writableLength = 0;
    expect(client.isWritable(100_000)).toBe(true);
  });
});
