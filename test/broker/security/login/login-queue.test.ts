import { describe, expect, it } from 'vitest';
import { LoginQueue, loginLimits } from '../../../../broker/security/login/login-queue.ts';
import { sleep } from '../../../../proto/runtime/sleep.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';

describe('LoginQueue', () => {
  it('slows down to 50 checks a second while they fail', async () => {
    const time = new VirtualTime();
    const queue = new LoginQueue(time.clock);
    const startMs = time.clock.now();
    for (let attempt = 0; attempt < 200; attempt++)
      await time.complete(
        queue.run('10.0.0.1', () => Promise.reject(new Error('wrong'))).catch(() => undefined),
        1_000,
      );
    expect(time.clock.now() - startMs).toBeGreaterThan(2_900);
  });

  it('runs a flood one check at a time, refuses its excess, and lets another host go next', async () => {
    const time = new VirtualTime();
    const clock = time.clockFor('node');
    const queue = new LoginQueue(clock);
    const checked: string[] = [];
    const logIn = (host: string) =>
      queue.run(host, async () => {
        checked.push(host);
        await sleep(clock, 10);
      });
    const flood = Promise.allSettled(Array.from({ length: 1_000 }, () => logIn('attacker')));
    await time.complete(logIn('client'), 1_000);
    expect(checked).toEqual(['attacker', 'client']);
    await time.advance(1_000);
    expect(checked.length).toBeLessThan(55);
    await time.complete(flood, 10_000);
    expect(checked).toHaveLength(loginLimits.maxWaitingPerHost + 1);
  });
});
