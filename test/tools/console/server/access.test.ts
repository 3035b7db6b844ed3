import { describe, expect, it } from 'vitest';
import { createNodeConfig } from '../../../../broker/config/node-settings.ts';
import { consoleAccess, readOnlyReason } from '../../../../tools/console/server/access.ts';

describe('web console access', () => {
  it('is enabled on loopback, and requires a token if a tokens file is set', () => {
    expect(consoleAccess(createNodeConfig({}))).toMatchObject({ kind: 'on', requiresToken: false });
    expect(consoleAccess(createNodeConfig({ 'tokens-file': 't' }))).toMatchObject({
      requiresToken: true,
    });
  });

  it('is disabled on non-loopback addresses unless the operator opts in', () => {
    const open = { 'http-listen': '0.0.0.0:9094' };
    expect(consoleAccess(createNodeConfig(open)).kind).toBe('off');
    const withTokens = { ...open, 'tokens-file': 't' };
    expect(consoleAccess(createNodeConfig({ ...withTokens, 'tls-cert': 'c' })).kind).toBe('off');
    expect(consoleAccess(createNodeConfig({ ...open, 'insecure-listen': 'true' })).kind).toBe(
      'off',
    );
    expect(consoleAccess(createNodeConfig({ ...withTokens, 'insecure-listen': 'true' })).kind).toBe(
      'on',
    );
    expect(consoleAccess(createNodeConfig({ ...open, console: 'on' })).kind).toBe('on');
    expect(consoleAccess(createNodeConfig({ console: 'off' })).kind).toBe('off');
  });
});

describe('readOnlyReason', () => {
  const local = createNodeConfig({});
  const open = { host: '0.0.0.0', port: 1 };

  it.each([
    ['loopback', {}, false],
    ['an insecure cluster', { httpListen: open, listen: open, insecureListen: true }, false],
    ['a public console with tokens', { httpListen: open, requiresAuthentication: true }, false],
    ['a public console of a loopback broker', { httpListen: open, insecureListen: true }, true],
    ['a node that requires certificates', { requiresClientCertificates: true }, true],
  ])('allows no more than the client listener on %s', (_, settings, isReadOnly) => {
    expect(readOnlyReason({ ...local, ...settings }, undefined) !== undefined).toBe(isReadOnly);
  });
});
