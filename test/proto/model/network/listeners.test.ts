import { describe, expect, it } from 'vitest';
import { createNodeConfig } from '../../../../broker/config/node-settings.ts';
import { readProjectFile } from '../../../support/repository.ts';

const mutualTls = { 'tls-cert': 'node.pem', 'tls-ca': 'ca.pem' };

describe('parseListeners', () => {
  it("reads the guide's example", () => {
    const [, json = ''] =
      /```json(.*?)```/s.exec(readProjectFile('docs/operations/listeners.md')) ?? [];
    expect(createNodeConfig({ ...mutualTls, ...(JSON.parse(json) as object) }).listeners).toEqual([
      {
        name: 'external',
        listen: { host: '0.0.0.0', port: 9095 },
        advertised: { host: 'node-1.example.org', port: 443 },
        transport: 'mtls',
        allowsAnonymous: false,
      },
    ]);
  });

  it.each([
    ['plaintext', {}],
    ['mtls', mutualTls],
    ['tls', { ...mutualTls, 'tls-client-auth': 'none' }],
  ])('inherits %s from the default listener', (transport, settings) => {
    expect(createNodeConfig({ ...settings, listeners: 'a@[::1]:1' }).listeners).toMatchObject([
      { transport, allowsAnonymous: false },
    ]);
  });

  it.each([
    [{ listeners: 'EXTERNAL://host:1' }, 'name@host:port'],
    [{ listeners: 'a@host:1,a@host:2' }, '"a" is listed twice'],
    [{ listeners: 'a@host:1,b@other:1' }, '"b" and "a" both use port 1'],
    [{ listeners: 'a@host:9093' }, '"a" and peer-listen both use port 9093'],
    [{ listeners: 'a@host:70000' }, 'from 0 to 65535'],
    [{ listeners: Array.from('abcdefghi', (name) => `${name}@host:0`).join() }, 'the limit is 8'],
    [{ 'advertised-listeners': 'a@host:0' }, 'from 1 to 65535'],
    [{ 'advertised-listeners': 'b@host:1' }, 'there is no listener "b"'],
    [{ 'listener-security': 'b=plaintext' }, 'there is no listener "b"'],
    [{ 'listener-security': 'a=tls' }, 'a=tls requires tls-cert'],
    [{ 'listener-security': 'a=mtls', 'tls-cert': 'node.pem' }, 'a=mtls requires tls-ca'],
  ])('rejects %o', (settings, reason) => {
    expect(() => createNodeConfig({ listeners: 'a@host:1', ...settings })).toThrow(reason);
  });
});
