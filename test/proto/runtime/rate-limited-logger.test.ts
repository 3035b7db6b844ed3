import { describe, expect, it, vi } from 'vitest';
import { type LogFields, type Logger, silentLogger } from '../../../proto/runtime/logger.ts';
import { RateLimitedLogger } from '../../../proto/runtime/rate-limited-logger.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';

function createLogger(limit: ConstructorParameters<typeof RateLimitedLogger>[2]) {
  const time = new VirtualTime();
  const warnings: (LogFields | undefined)[] = [];
  const debug = vi.fn();
  const sink: Logger = {
    ...silentLogger,
    debug,
    warn: (_event, _message, fields) => void warnings.push(fields),
  };
  const logger = new RateLimitedLogger(sink, time.clock, limit);
  const warn = (id: number, key?: string) => logger.warn('failed', 'Failed.', { id }, key);
  return { time, logger, warn, warnings, debug };
}

describe('RateLimitedLogger', () => {
  it('drops repeats and reports their count with the first line of the next window', async () => {
    const { time, warn, warnings } = createLogger({ windowMs: 100 });
    for (const id of [1, 2, 3]) warn(id);
    expect(time.isIdle).toBe(true);
    await time.advance(100);
    warn(4);
    expect(warnings).toEqual([{ id: 1 }, { id: 4, suppressed: 2 }]);
  });

  it('limits and resets each key separately', () => {
    const { logger, warn, warnings } = createLogger({ windowMs: Number.POSITIVE_INFINITY });
    warn(1, 'a');
    warn(2, 'b');
    logger.reset('a');
    warn(3, 'a');
    warn(4, 'b');
    expect(warnings).toEqual([{ id: 1 }, { id: 2 }, { id: 3 }]);
  });

  it.each(['timeout', 'close'])(
    'demotes excess lines to debug and summarizes them on %s',
    async (trigger) => {
      const { time, logger, warn, warnings, debug } = createLogger({
        windowMs: 100,
        burst: 2,
        overflow: 'summarize',
      });
      for (const id of [1, 2, 3, 4, 5]) warn(id);
      if (trigger === 'close') logger.close();
      else await time.advance(100);
      expect(warnings).toEqual([{ id: 1 }, { id: 2 }, { suppressed: 3 }]);
      expect(debug).toHaveBeenCalledTimes(3);
      expect(time.isIdle).toBe(true);
    },
  );
});
