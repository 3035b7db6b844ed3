import { expect, it } from 'vitest';
import { chooseAuthorizer } from '../../../broker/security/access-control.ts';
import { readNodeSettings } from '../../../proto/model/node-settings.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';
import { loneNodeSettings } from './lone-node.ts';

/** What a node with such settings says of a tokens file, and to a caller that shows nothing. */
function chosen(clientAuth: 'none' | 'required', tokens: string) {
  const given = { 'tls-ca': 'ca.pem', 'tls-client-auth': clientAuth, 'tokens-file': 'tokens' };
  const read = readNodeSettings(new Map(Object.entries(given)));
  if ('refusals' in read) throw new Error(read.refusals.join());
  const lines: LogLine[] = [];
  const machine = { logger: recordingLogger(lines), readText: () => tokens, onRenewal() {} };
  const authorizer = chooseAuthorizer(read.settings, machine);
  const ask = () => authorizer.authenticate({ headers: {}, certificateSubject: undefined });
  return { events: lines.map(({ event }) => event), ask };
}

it('roles for certificates that nobody is asked for are pointed out, and strangers not sent for one', () => {
  const certificate = 'cert:CN=anna anna admin';
  const none = chosen('none', certificate);
  expect(none.events).toEqual(['certificates-not-asked']);
  expect(none.ask).toThrow(/asks for a bearer token \(authorization: Bearer TOKEN\)$/);
  const required = chosen('required', certificate);
  expect(required.events).toEqual([]);
  expect(required.ask).toThrow('or a known client certificate');
  expect(chosen('none', 'secret bert read').events).toEqual([]);
});

it('a name that only begins like a loopback address is not listened on without protection', () => {
  const machine = { logger: recordingLogger([]), readText: () => '', onRenewal() {} };
  const listening = (listen: string) => () =>
    chooseAuthorizer(loneNodeSettings('data', { listen }), machine);
  expect(listening('127.rack-4.example.org:9092')).toThrow('listen listens beyond loopback');
  expect(listening('127.0.0.2:9092')).not.toThrow();
});
