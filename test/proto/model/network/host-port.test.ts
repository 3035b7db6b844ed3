import { describe, expect, it } from 'vitest';
import {
  formatHostPort,
  isWildcardAddress,
  parseHostPort,
} from '../../../../proto/model/network/host-port.ts';

describe('host:port parsing', () => {
  it.each([
    ['broker-1.example:9092', { host: 'broker-1.example', port: 9092 }],
    ['[::1]:65535', { host: '::1', port: 65_535 }],
    ['0.0.0.0:0', { host: '0.0.0.0', port: 0 }],
  ])('round-trips %s', (text, address) => {
    expect(parseHostPort(text)).toEqual(address);
    expect(formatHostPort(address)).toBe(text);
  });

  it.each(['broker', 'broker:', 'broker:65536', 'broker:-1', 'broker:1e3', 'broker:0x10', '[::1]'])(
    'rejects %s, which has no valid port',
    (text) => expect(parseHostPort(text)).toBeUndefined(),
  );

  it('recognizes each spelling of the wildcard address', () => {
    expect(['0.0.0.0', '::', '::0', '0'].every(isWildcardAddress)).toBe(true);
    expect(['', '::1', '10.0.0.0', 'localhost'].some(isWildcardAddress)).toBe(false);
  });
});
