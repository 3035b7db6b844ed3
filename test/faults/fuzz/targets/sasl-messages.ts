import assert from 'node:assert/strict';
import {
  parseOAuthBearer,
  parsePlain,
  parseScramFinal,
  parseScramFirst,
} from '../../../../broker/security/core/sasl-messages.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { parseBasicCredentials } from '../../../../proto/security/authorization-header.ts';
import type { FuzzTarget } from '../runner.ts';

const first = 'n,,n=a=2Cb,r=client';
const parsers = [
  parsePlain,
  parseOAuthBearer,
  parseScramFirst,
  (message: string) => {
    parseScramFinal(message, parseScramFirst(first), 'clientserver');
    assert.ok(message.includes('clientserver,'), 'a message without the nonce was accepted');
  },
];

/** Everything that a client sends to sign in. */
export const saslMessagesTarget: FuzzTarget = {
  name: 'sasl-messages',
  seeds: async () =>
    [
      first,
      'c=biws,r=clientserver,p=AAAA',
      'a\0a\0secret',
      'n,a=a,\u0001auth=Bearer a.b.c\u0001\u0001',
      'Basic YTpi',
    ].map((text) => Buffer.from(text)),
  check(input) {
    parseBasicCredentials(input.toString());
    for (const parse of parsers) {
      try {
        parse(input.toString());
      } catch (caught) {
        if (!(caught instanceof HighwaterError) || caught.code !== 'UNAUTHENTICATED') throw caught;
      }
    }
  },
};
