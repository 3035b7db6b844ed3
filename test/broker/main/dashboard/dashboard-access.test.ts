import { describe, expect, it } from 'vitest';
import {
  authorizeRead,
  consoleAccess,
  isLoopbackHost,
} from '../../../../broker/listeners/http/access.ts';
import { tokenAuthorizer } from '../../../../broker/security/token-authorizer.ts';
import { createNodeConfig } from '../../../../proto/model/node-settings.ts';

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
    expect(consoleAccess(createNodeConfig({ ...open, dashboard: 'on' })).kind).toBe('on');
    expect(consoleAccess(createNodeConfig({ dashboard: 'off' })).kind).toBe('off');
  });

  it('requires a principal that may read the cluster', () => {
    const tokens = tokenAuthorizer('good anna read\n');
    expect(authorizeRead(tokens, { authorization: 'Bearer good' }).name).toBe('anna');
    expect(() => authorizeRead(tokens, {})).toThrow(/bearer token/);
  });

  it('recognizes only loopback names and addresses as a loopback Host', () => {
    for (const host of ['localhost:9094', '127.0.0.1:1', '[::1]:80', '127.1.2.3', '127.1:80'])
      expect(isLoopbackHost(host), host).toBe(true);
    for (const host of [undefined, 'evil.test', '127.0.0.1.evil.test:9094', '10.0.0.1', '[::2]'])
      expect(isLoopbackHost(host), host).toBe(false);
  });
});
