import { describe } from 'vitest';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { clockConformance } from '../clock.conformance.ts';

describe('nodeClock', () => {
  clockConformance(() => ({
    clock: nodeClock,
    until: (predicate) =>
      new Promise<void>((resolve) => {
        const check = () => (predicate() ? resolve() : void setTimeout(check, 1));
        check();
      }),
  }));
});
