/** DescribeUserScramCredentials and AlterUserScramCredentials. */

import {
  alterUserScramCredentialsApi,
  describeUserScramCredentialsApi,
} from '../../../../proto/kafka/messages/security.ts';
import type { RequestOf } from '../../../../proto/kafka/schema.ts';
import {
  isScramMechanism,
  type UserCredential,
  validateUser,
} from '../../../../proto/model/access/users.ts';
import { credentialForSaltedPassword } from '../../../../proto/security/scram-credentials.ts';
import type { BrokerApi } from '../../../api/broker-api.ts';
import type { AdminChange } from '../../../cluster/controller-gateway.ts';
import { clusterError, type KafkaError, kafkaError } from '../errors.ts';
import type { KafkaRouter } from '../router.ts';
import { runItems } from './items.ts';

/** Indexed by Kafka's code. */
const mechanisms = [undefined, 'SCRAM-SHA-256', 'SCRAM-SHA-512'] as const;

type AlterRequest = RequestOf<typeof alterUserScramCredentialsApi>;
type Alteration = AlterRequest['deletions' | 'upsertions'][number];

export function registerUserAdmin(router: KafkaRouter, { access, admin }: BrokerApi): void {
  router.register(describeUserScramCredentialsApi, {
    async handle(context, request) {
      const users = new Map((await access.listUsers(context)).map((user) => [user.name, user]));
      const requested = groupByName(request.users?.length ? request.users : [...users.values()]);
      const results = requested.map(([user, mentions]) => {
        const credentials = users.get(user)?.credentials;
        if (mentions.length > 1)
          return {
            user,
            ...kafkaError('DUPLICATE_RESOURCE', 'the request lists this user more than once'),
          };
        if (credentials === undefined)
          return { user, ...kafkaError('RESOURCE_NOT_FOUND', 'the user does not exist') };
        return {
          user,
          credentialInfos: credentials.map(({ mechanism, iterations }) => ({
            mechanism: isScramMechanism(mechanism) ? mechanisms.indexOf(mechanism) : 0,
            iterations,
          })),
        };
      });
      return { results };
    },
    fail: clusterError,
  });

  router.register(alterUserScramCredentialsApi, {
    outlivesCredentials: true,
    handle: async (context, request) => ({
      results: await runItems(context, alterationsByUser(request), {
        nameOf: ([user]) => user,
        async run([user, alterations]) {
          const change = toChange(user, alterations);
          if ('errorCode' in change) return { user, ...change };
          await admin.change(context, 'alterUser', change);
          return { user };
        },
        fail: (error, [user]) => ({ user, ...clusterError(error) }),
      }),
    }),
    fail: (error, request) => ({
      results: alterationsByUser(request).map(([user]) => ({ user, ...clusterError(error) })),
    }),
  });
}

function alterationsByUser({ deletions, upsertions }: AlterRequest): [string, Alteration[]][] {
  return groupByName([...deletions, ...upsertions]);
}

function groupByName<Item extends { readonly name: string }>(
  items: readonly Item[],
): [string, Item[]][] {
  return [...Map.groupBy(items, ({ name }) => name)];
}

function toChange(
  name: string,
  alterations: readonly Alteration[],
): AdminChange<'alterUser'> | KafkaError {
  if (new Set(alterations.map(({ mechanism }) => mechanism)).size < alterations.length)
    return kafkaError('DUPLICATE_RESOURCE', 'the request alters the same credential twice');
  const set: UserCredential[] = [];
  const remove: string[] = [];
  for (const alteration of alterations) {
    const mechanism = mechanisms[alteration.mechanism];
    if (mechanism === undefined)
      return kafkaError(
        'UNSUPPORTED_SASL_MECHANISM',
        `unknown SCRAM mechanism ${alteration.mechanism}`,
      );
    if (!('salt' in alteration)) remove.push(mechanism);
    else if (alteration.saltedPassword.length === 0)
      return kafkaError('UNACCEPTABLE_CREDENTIAL', 'the salted password is empty');
    else
      set.push(
        credentialForSaltedPassword({ ...alteration, mechanism }, alteration.saltedPassword),
      );
  }
  const problem = validateUser({ name, credentials: set });
  return problem === undefined
    ? { requestId: '', name, set, remove }
    : kafkaError('UNACCEPTABLE_CREDENTIAL', problem);
}
