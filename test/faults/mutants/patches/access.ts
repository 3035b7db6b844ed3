/** Mutants of ACL enforcement. */
import type { Mutant } from '../patch.ts';

export const accessMutants: readonly Mutant[] = [
  {
    name: 'access/keep-revoked-streams',
    rule: 'acls-are-enforced',
    breaks: 'A stream stays open after its client has lost a right.',
    patches: [
      {
        file: 'broker/security/authorizer.ts',
        find: 'if (changes[change].concerns(principal))',
        replace: "if (change === 'granted' && changes[change].concerns(principal))",
      },
    ],
  },
  {
    name: 'session/kafka-request-outlives-credentials',
    rule: 'sessions-end-with-credentials',
    breaks: 'A Kafka request goes on waiting after its session has ended.',
    patches: [
      {
        file: 'broker/listeners/kafka/dispatcher.ts',
        find: 'this.#watch(credentials);',
        replace: '',
      },
    ],
  },
  {
    name: 'session/unary-call-outlives-credentials',
    rule: 'sessions-end-with-credentials',
    breaks: 'A gRPC long poll goes on waiting after its session has ended.',
    patches: [
      {
        file: 'broker/listeners/grpc/method-router.ts',
        find: 'if (!outlivesCredentials)',
        replace: 'if (false)',
      },
    ],
  },
  {
    name: 'session/sasl-login-outlives-tokens-file',
    rule: 'sessions-end-with-credentials',
    breaks: 'Removing a token from the tokens file does not end the requests of its SASL sessions.',
    patches: [
      { file: 'broker/security/access-setup.ts', find: 'logins.notifyRevoked();', replace: '' },
    ],
  },
  {
    name: 'session/request-outlives-expiry',
    rule: 'sessions-end-with-credentials',
    breaks: 'A request goes on waiting after its session has expired.',
    patches: [
      {
        file: 'broker/security/login/login-authenticator.ts',
        find: 'Number.isFinite(login.expiresAtMs)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'session/write-outlives-credentials',
    rule: 'sessions-end-with-credentials',
    breaks: 'A write that has waited is appended after its session has ended.',
    patches: [
      {
        file: 'broker/api/admission.ts',
        find: 'this.#access.isSignedIn(principal)',
        replace: 'true',
      },
    ],
  },
  {
    name: 'access/ignore-denials',
    rule: 'acls-are-enforced',
    breaks: 'An allowance overrides a denial.',
    patches: [
      {
        file: 'broker/security/core/acl-index.ts',
        find: 'mask & ~(mask >> denyShift)',
        replace: 'mask',
      },
    ],
  },
  {
    name: 'access/unfiltered-metadata',
    rule: 'acls-are-enforced',
    breaks: 'The metadata lists topics that the client may not describe.',
    patches: [
      {
        file: 'broker/api/metadata/metadata-api.ts',
        find: 'admission.maySeeTopic(context, name)',
        replace: 'true',
      },
    ],
  },
  {
    name: 'access/route-outlives-rights',
    rule: 'dead-letters-need-permission',
    breaks: 'Dead letters are still written after the owner of their route was denied.',
    patches: [
      {
        file: 'broker/queue/dead-letters.ts',
        find: 'log.authorizeRoute(queue, this.#origin.topic);',
        replace: '',
      },
    ],
  },
  {
    name: 'access/shared-request-ids',
    rule: 'request-ids-are-private',
    breaks: "One principal's request is taken for a retry of another's.",
    patches: [
      {
        file: 'broker/api/admission.ts',
        find: 'scope = [principal.name,',
        replace: "scope = ['',",
      },
    ],
  },
  {
    name: 'access/refuse-newest-connection',
    rule: 'connections-are-shared-fairly',
    breaks: 'Connections that never sign in keep their slots, and new ones are closed.',
    patches: [
      {
        file: 'proto/runtime/node/connection-limits.ts',
        find: 'this.#drop(oldest,',
        replace: 'this.#drop(entry,',
      },
    ],
  },
  {
    name: 'access/keep-all-connections',
    rule: 'connections-are-shared-fairly',
    breaks: 'The principal that fills a listener first keeps it.',
    patches: [
      {
        file: 'proto/runtime/node/connection-limits.ts',
        find: 'largest.size > claimed.countOf(party) + 1',
        replace: 'false',
      },
    ],
  },
  {
    name: 'access/one-anonymous-party',
    rule: 'connections-are-shared-fairly',
    breaks: 'Without authentication, the address that fills a listener first keeps it.',
    patches: [
      {
        file: 'proto/runtime/node/connection-limits.ts',
        find: 'principal === anonymousName',
        replace: 'false',
      },
    ],
  },
];
