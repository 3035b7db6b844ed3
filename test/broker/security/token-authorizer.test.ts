import { describe, expect, test } from 'vitest';
import { tokenAuthorizer } from '../../../broker/security/token-authorizer.ts';
import type { RpcCallContext } from '../../../proto/runtime/rpc.ts';

/** A call that shows these. */
function call(shown: { authorization?: string; certificateSubject?: string }): RpcCallContext {
  const { authorization, certificateSubject } = shown;
  return {
    headers: authorization === undefined ? {} : { authorization },
    remote: '127.0.0.1:1',
    certificateSubject,
    signal: new AbortController().signal,
    deadlineMs: 1_000,
    soon: (callback) => callback(),
  };
}

describe('a tokens file with a certificate', () => {
  const authorizer = tokenAuthorizer('secret bert read\ncert:CN=anna,O=example anna admin\n');

  test('knows who shows the certificate', () => {
    const principal = authorizer.authenticate(call({ certificateSubject: 'CN=anna,O=example' }));
    expect(principal.name).toBe('anna');
  });

  test('knows one whose subject has spaces in it', () => {
    const certificateSubject = 'C=CH,O=Example Works AG,CN=carl';
    const named = tokenAuthorizer(`cert:${certificateSubject} carl produce,read`);
    expect(named.authenticate(call({ certificateSubject })).name).toBe('carl');
  });

  test.each(['   ', '\t\t'])('knows one whose columns are aligned by %j', (gap) => {
    const aligned = tokenAuthorizer(['cert:CN=carl', 'carl', 'read'].join(gap));
    expect(aligned.authenticate(call({ certificateSubject: 'CN=carl' })).name).toBe('carl');
  });

  test('takes the name of the certificate for no token', () => {
    const authorization = 'Bearer cert:CN=anna,O=example';
    const impostor = (): unknown => authorizer.authenticate(call({ authorization }));
    expect(impostor).toThrow(expect.objectContaining({ code: 'UNAUTHENTICATED' }));
    const certified = call({ authorization, certificateSubject: 'CN=carl' });
    expect(() => authorizer.authenticate(certified)).toThrow(
      expect.objectContaining({ code: 'UNAUTHENTICATED' }),
    );
  });

  test('tells a stranger under which subject it would be known', () => {
    const stranger = (): unknown =>
      authorizer.authenticate(call({ certificateSubject: 'CN=carl' }));
    expect(stranger).toThrow('the certificate that was shown, cert:CN=carl, is not known');
  });

  test('is refused where a space among the roles would make them a part of the subject', () => {
    const mistaken = (): unknown => tokenAuthorizer('cert:CN=anna anna read, produce');
    expect(mistaken).toThrow('tokens file, line 1');
  });

  test('gives nobody the role of a certificate who shows a token that is not known', () => {
    const shown = { authorization: 'Bearer taken-away', certificateSubject: 'CN=anna,O=example' };
    expect(() => authorizer.authenticate(call(shown))).toThrow('the token that was shown');
  });

  test('is refused where a token stands twice, with other rights', () => {
    const twice = (): unknown => tokenAuthorizer('secret bert read\n# later\nsecret bert admin');
    expect(twice).toThrow('tokens file, line 3: the token of line 1 stands here again');
    expect(() => tokenAuthorizer('s bert read,admin\ns bert admin,read')).not.toThrow();
  });

  test('knows who shows a token', () => {
    expect(authorizer.authenticate(call({ authorization: 'Bearer secret' })).name).toBe('bert');
  });
});
