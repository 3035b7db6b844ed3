import { describe, expect, it } from 'vitest';
import { freePorts } from '../../../tools/testing/free-ports.ts';

describe('freePorts', () => {
  it.runIf(process.platform === 'linux')(
    'returns distinct ports below the Linux ephemeral range',
    async () => {
      const ports = await freePorts(10);
      expect(new Set(ports).size).toBe(10);
      expect(Math.max(...ports)).toBeLessThan(32_768);
    },
  );

  it.runIf(process.platform === 'linux')(
    'does not repeat ports that nobody has bound yet',
    async () => {
      const ports = await Promise.all(Array.from({ length: 20 }, () => freePorts(10)));
      expect(new Set(ports.flat()).size).toBe(200);
    },
  );
});
