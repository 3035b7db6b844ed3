import { expect, it } from 'vitest';
import { createAuthorizer } from '../../../broker/security/access-control.ts';
import { createNodeConfig } from '../../../proto/model/node-settings.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';
import { singleNodeConfig } from './lone-node.ts';

/** Creates an authorizer. Returns its log events and a call that presents no credentials. */
function setUp(clientAuth: 'none' | 'required', tokens: string) {
  const settings = { 'tls-ca': 'ca.pem', 'tls-client-auth': clientAuth, 'tokens-file': 'tokens' };
  const lines: LogLine[] = [];
  const machine = { logger: recordingLogger(lines), readText: () => tokens, onReload() {} };
  const authorizer = createAuthorizer(createNodeConfig(settings), machine);
  const authenticateAnonymously = () =>
    authorizer.authenticate({ headers: {}, certificateSubject: undefined });
  return { events: lines.map(({ event }) => event), authenticateAnonymously };
}

it('warns about cert: entries, and does not suggest a certificate, when client auth is off', () => {
  const certificate = 'cert:CN=anna anna admin';
  const none = setUp('none', certificate);
  expect(none.events).toEqual(['certificate-entries-ignored']);
  expect(none.authenticateAnonymously).toThrow(
    /send a bearer token \(authorization: Bearer TOKEN\)$/,
  );
  const required = setUp('required', certificate);
  expect(required.events).toEqual([]);
  expect(required.authenticateAnonymously).toThrow('or a known client certificate');
  expect(setUp('none', 'secret bert read').events).toEqual([]);
});

it('does not treat a host name that starts with 127. as loopback', () => {
  const machine = { logger: recordingLogger([]), readText: () => '', onReload() {} };
  const listening = (listen: string) => () =>
    createAuthorizer(singleNodeConfig('data', { listen }), machine);
  expect(listening('127.rack-4.example.org:9092')).toThrow(
    'listen: a non-loopback address requires',
  );
  expect(listening('127.0.0.2:9092')).not.toThrow();
});
