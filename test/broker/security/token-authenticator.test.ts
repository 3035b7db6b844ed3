import { describe, expect, test } from 'vitest';
import { tokenAuthenticator } from '../../../broker/security/token-authenticator.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import type { RpcCallContext } from '../../../proto/runtime/rpc.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';

function call(credentials: {
  authorization?: string;
  certificateSubject?: string;
}): RpcCallContext {
  const { authorization, certificateSubject } = credentials;
  return {
    headers: authorization === undefined ? {} : { authorization },
    remote: '127.0.0.1:1',
    certificateSubject,
    signal: new AbortController().signal,
    cancel: () => undefined,
    timeoutMs: 1_000,
    lane: schedulerOf(nodeClock).background,
  };
}

describe('tokenAuthenticator', () => {
  const authenticator = tokenAuthenticator('secret bert read\ncert:CN=anna,O=example anna admin\n');

  test('authenticates a listed certificate subject', () => {
    const principal = authenticator.authenticate(call({ certificateSubject: 'CN=anna,O=example' }));
    expect(principal.name).toBe('anna');
  });

  test('accepts a subject that contains spaces', () => {
    const certificateSubject = 'C=CH,O=Example Works AG,CN=carl';
    const named = tokenAuthenticator(`cert:${certificateSubject} carl produce,read`);
    expect(named.authenticate(call({ certificateSubject })).name).toBe('carl');
  });

  test.each(['   ', '\t\t'])('accepts columns separated by %j', (gap) => {
    const aligned = tokenAuthenticator(['cert:CN=carl', 'carl', 'read'].join(gap));
    expect(aligned.authenticate(call({ certificateSubject: 'CN=carl' })).name).toBe('carl');
  });

  test('does not accept a cert: entry as a bearer token', () => {
    const authorization = 'Bearer cert:CN=anna,O=example';
    const impostor = (): unknown => authenticator.authenticate(call({ authorization }));
    expect(impostor).toThrow(expect.objectContaining({ code: 'UNAUTHENTICATED' }));
    const certified = call({ authorization, certificateSubject: 'CN=carl' });
    expect(() => authenticator.authenticate(certified)).toThrow(
      expect.objectContaining({ code: 'UNAUTHENTICATED' }),
    );
  });

  test('quotes an unknown subject in the form that the tokens file needs', () => {
    const authenticate = (): unknown =>
      authenticator.authenticate(call({ certificateSubject: 'CN=carl' }));
    expect(authenticate).toThrow('the client certificate (cert:CN=carl) is not in the tokens file');
  });

  test('rejects a space in the role list instead of reading it as part of the subject', () => {
    const mistaken = (): unknown => tokenAuthenticator('cert:CN=anna anna read, produce');
    expect(mistaken).toThrow('tokens file, line 1');
  });

  test('does not fall back to the certificate when the token is unknown', () => {
    const credentials = {
      authorization: 'Bearer taken-away',
      certificateSubject: 'CN=anna,O=example',
    };
    expect(() => authenticator.authenticate(call(credentials))).toThrow('unknown bearer token');
  });

  test('rejects a duplicate token with different roles', () => {
    const twice = (): unknown => tokenAuthenticator('secret bert read\n# later\nsecret bert admin');
    expect(twice).toThrow('tokens file, line 3: duplicates the token on line 1');
    expect(() => tokenAuthenticator('s bert read,admin\ns bert admin,read')).not.toThrow();
  });

  test('authenticates a listed bearer token', () => {
    expect(authenticator.authenticate(call({ authorization: 'Bearer secret' })).name).toBe('bert');
  });
});
