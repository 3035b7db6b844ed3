import { expect, it } from 'vitest';
import { freePorts } from '../../../broker/testing/free-ports.ts';

it.runIf(process.platform === 'linux')(
  'the ports of a cluster are none that Linux gives to a program beside it',
  async () => {
    const ports = await freePorts(10);
    expect(new Set(ports).size).toBe(10);
    expect(Math.max(...ports)).toBeLessThan(32_768);
  },
);
