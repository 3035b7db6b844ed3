/** Gives a cluster the topics, records, users and ACLs of its options, at the start and at each reset. */

import { isDeepStrictEqual } from 'node:util';
import type { AdminChange, ClusterChangeKind } from '../../../broker/cluster/controller-gateway.ts';
import { expandAcls } from '../../../client/admin/access-admin.ts';
import { invalidRequest, validateList, validateOptions } from '../../../client/validation.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { type Acl, aclKey } from '../../../proto/model/access/acls.ts';
import { scramMechanisms, type User } from '../../../proto/model/access/users.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { quotaLimitNames } from '../../../proto/model/limits/quotas.ts';
import { allBrokers } from '../../../proto/model/settings/broker-settings.ts';
import { encodeTopicConfig } from '../../../proto/model/settings/topic-config.ts';
import { brokerSettingName } from '../../../proto/model/settings/topic-defaults.ts';
import { credentialsForPassword } from '../../../proto/security/scram-credentials.ts';
import { checkFlag } from '../arguments.ts';
import type { AclSetup, ClusterOptions } from '../cluster.ts';
import type { ClientActivity } from '../requests/client-activity.ts';
import type { Brokers } from './brokers.ts';
import { clearCluster } from './clearing.ts';
import { createTopic, type PlannedTopic, planTopics, writeRecords } from './topics.ts';
import type { Wait, WaitOptions } from './wait.ts';

export interface Contents {
  readonly topics: readonly PlannedTopic[];
  /** Under the names of broker settings. */
  readonly topicDefaults: ReadonlyMap<string, string>;
  readonly passwords: ReadonlyMap<string, string>;
  readonly acls: readonly Acl[];
}

/** As on a Kafka cluster that has no authorizer. */
const allRights: readonly AclSetup[] = [
  { topic: '*' },
  { group: '*' },
  { transactionalId: '*' },
  { lock: '*' },
  { cluster: true },
].map((resource) => ({ principal: 'User:*', operations: ['all'], ...resource }));

export function planContents(options: ClusterOptions, hasLogins: boolean): Contents {
  const {
    topics = [],
    topicDefaults = {},
    users = {},
    acls = hasLogins ? allRights : [],
  } = options;
  const defaults = encodeTopicConfig(validateOptions(topicDefaults, 'topicDefaults'));
  validateList(acls, 'acls');
  return {
    topics: planTopics(topics),
    topicDefaults: new Map(
      Array.from(defaults, ([name, value]) => [brokerSettingName(name), value]),
    ),
    passwords: planPasswords(users),
    acls: acls.flatMap((acl) => {
      const { deny = false, ...spec } = validateOptions(acl, 'ACL');
      return expandAcls(spec, checkFlag(deny, 'deny') ? 'deny' : 'allow');
    }),
  };
}

function planPasswords(users: Readonly<Record<string, string>>): Map<string, string> {
  const entries = Object.entries(validateOptions(users, 'users'));
  if (
    !Array.isArray(users) &&
    entries.every(([, password]) => typeof password === 'string' && password !== '')
  )
    return new Map(entries);
  throw invalidRequest("users: expected passwords by name, such as { ann: 'secret' }");
}

export class ClusterContents {
  readonly #contents: Contents;
  readonly #brokers: Brokers;
  /** The users as they were stored, which shows whether a test has changed a password. */
  readonly #storedUsers = new Map<string, User | undefined>();

  constructor(contents: Contents, brokers: Brokers) {
    this.#contents = contents;
    this.#brokers = brokers;
  }

  /** Adds what is missing. A topic in a data directory that was used before keeps its records. */
  async create(options: WaitOptions): Promise<void> {
    const wait = this.#brokers.waits.begin(options, 'startCluster');
    const existing = this.#contents.topics.filter(({ name }) => this.#exists(name));
    await this.#add(wait, new Set(existing));
  }

  async restore(activity: ClientActivity, options: WaitOptions): Promise<void> {
    const wait = this.#brokers.waits.begin(options, 'reset');
    await Promise.all([clearCluster(this.#brokers, activity, wait), this.#removeOthers(wait)]);
    await this.#add(wait, new Set());
  }

  async #add(wait: Wait, skipped: ReadonlySet<PlannedTopic>): Promise<void> {
    await Promise.all([this.#setDefaults(wait), this.#addUsers(wait), this.#addAcls(wait)]);
    const topics = this.#contents.topics.filter((topic) => !skipped.has(topic));
    await Promise.all(
      topics.map(async (topic) => {
        if (!this.#exists(topic.name)) await createTopic(this.#brokers, topic, wait);
        await writeRecords(this.#brokers, topic, wait);
      }),
    );
  }

  #exists(topic: string): boolean {
    return topicNamed(this.#brokers.image, topic) !== undefined;
  }

  async #setDefaults(wait: Wait): Promise<void> {
    const set = this.#contents.topicDefaults;
    const current = this.#brokers.image.brokerConfigs.get(allBrokers);
    if (set.entries().every(([name, value]) => current?.get(name) === value)) return;
    await this.#brokers.change(wait, 'the topic defaults to be set', 'alterBroker', {
      set,
      reset: [],
    });
  }

  async #addUsers(wait: Wait): Promise<void> {
    const stored = (name: string) => this.#brokers.image.users.get(name);
    const add = async ([name, password]: readonly [string, string]): Promise<void> => {
      if (stored(name) && isDeepStrictEqual(stored(name), this.#storedUsers.get(name))) return;
      const change = { name, set: await credentialsForPassword(password), remove: [] };
      await this.#brokers.change(wait, `user "${name}" to be added`, 'alterUser', change);
      this.#storedUsers.set(name, stored(name));
    };
    await Promise.all(Array.from(this.#contents.passwords, add));
  }

  async #addAcls(wait: Wait): Promise<void> {
    const add = this.#contents.acls.filter((acl) => !this.#brokers.image.acls.has(aclKey(acl)));
    if (add.length > 0)
      await this.#brokers.change(wait, 'the ACLs to be added', 'alterAcls', { add, remove: [] });
  }

  /** Removes the users, ACLs, quotas and settings that tests have added. */
  async #removeOthers(wait: Wait): Promise<void> {
    const { passwords, acls: ownAcls, topicDefaults } = this.#contents;
    const { users, acls, quotas, brokerConfigs, groupConfigs } = this.#brokers.image;
    const change = <Kind extends ClusterChangeKind>(
      kind: Kind,
      request: Omit<AdminChange<Kind>, 'requestId'>,
    ) => this.#brokers.change(wait, 'the settings of earlier tests to be removed', kind, request);
    const ownKeys = new Set(ownAcls.map(aclKey));
    const remove = acls.values().filter((acl) => !ownKeys.has(aclKey(acl)));
    const noLimits = Object.fromEntries(quotaLimitNames.map((name) => [name, 0]));
    const set = new Map<string, string>();
    await Promise.all([
      remove.length > 0 && change('alterAcls', { add: [], remove }),
      ...users
        .keys()
        .filter((name) => !passwords.has(name))
        .map((name) =>
          change('alterUser', { name, set: [], remove: Object.keys(scramMechanisms) }),
        ),
      ...quotas
        .keys()
        .map((principal) => change('alterQuota', { ...noLimits, principal, validateOnly: false })),
      ...groupConfigs
        .keys()
        .map((group) => change('alterGroup', { group, set, reset: [], resetOthers: true })),
      ...brokerConfigs.entries().flatMap(([broker, config]) => {
        const isShared = broker === allBrokers;
        const reset = [...config.keys()].filter((name) => !isShared || !topicDefaults.has(name));
        const node = isShared ? undefined : nodeId(broker);
        return reset.length > 0 ? change('alterBroker', { nodeId: node, set, reset }) : [];
      }),
    ]);
  }
}
