import { describe, expect, it } from 'vitest';
import { freePorts, reservePorts, takenPorts } from '../../../tools/testing/free-ports.ts';

describe('freePorts', () => {
  it.each([10, 100])(
    'returns %i distinct ports below those of outgoing connections',
    async (count) => {
      const ports = await freePorts(count);
      expect(new Set(ports).size).toBe(count);
      expect(Math.max(...ports)).toBeLessThan(32_768);
    },
  );

  it('does not repeat ports that nobody has bound yet', async () => {
    const ports = await Promise.all(Array.from({ length: 20 }, () => freePorts(10)));
    expect(new Set(ports.flat()).size).toBe(200);
  });
});

describe('reservePorts', () => {
  it('holds the port before them, which is how other processes know', async () => {
    const reservation = await reservePorts(1);
    const [port = 0] = reservation.ports;
    expect(await takenPorts([port - 1, port])).toEqual([port - 1]);
    await reservation.release();
  });
});
