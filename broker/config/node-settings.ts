/**
 * Node settings and the typed config parsed from them. The same names work in highwater.json, as
 * HIGHWATER_* environment variables and as flags of `highwater server`.
 */

import { saslMechanisms } from '../../proto/model/access/users.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type NodeId, nodeId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import { type Address, formatHostPort, parseAddress } from '../../proto/model/network/host-port.ts';
import { listenerSyntax, parseListeners } from '../../proto/model/network/listeners.ts';
import { defaultGroupTiming } from '../../proto/model/settings/group-settings.ts';
import {
  formatSettingError,
  listItems,
  type SettingDefinition,
  type SettingDescription,
  type SettingType,
  unknownSetting,
  validateSetting,
} from '../../proto/model/settings/setting.ts';
import { parseStorageUrl } from './storage-url.ts';

const KiB = 1024;
const MiB = 1024 * KiB;
const TiB = 1024 * 1024 * MiB;
const dayMs = 86_400_000;

const ms = (min: number, max: number): SettingType => ({ kind: 'integer', min, max, unit: 'ms' });
const bytes = (min: number, max: number): SettingType => ({
  kind: 'integer',
  min,
  max,
  unit: 'bytes',
});
const oneOf = (...values: string[]): SettingType => ({ kind: 'choice', values });
const matching = (pattern: RegExp, expected: string): SettingType => ({
  kind: 'text',
  pattern,
  expected,
});
const listOf = (values: readonly string[]): SettingType =>
  matching(
    new RegExp(`^(${values.join('|')})(,(${values.join('|')}))*$`),
    `a comma-separated list of ${values.join(', ')}`,
  );

const credentialPath = matching(/^.*$/s, 'a path');
const password = matching(/^.*$/s, 'a password');
const listenAddress = matching(
  /^(\[[0-9a-fA-F:]+\]|[a-zA-Z0-9._-]+):\d{1,5}$/,
  'host:port (port 0 picks a free port)',
);
const optionalAddress = matching(
  /^$|^(\[[0-9a-fA-F:]+\]|[a-zA-Z0-9._-]+):\d{1,5}$/,
  'host:port, or empty',
);
const namedAddresses = matching(listenerSyntax.addresses, 'name@host:port,… with lower-case names');

function define(type: SettingType, defaultValue: string | number, description: string) {
  return { type, default: String(defaultValue), description };
}

const definitions = {
  data: define(
    matching(/^.+$/s, 'a path'),
    './data',
    "Directory for this node's logs, metadata and identity.",
  ),
  'node-id': define(
    { kind: 'integer', min: 1, max: limits.maxNodeId },
    1,
    'Unique ID of this node in the cluster. Cannot change once the data directory is formatted.',
  ),
  roles: define(
    oneOf('broker', 'controller', 'broker,controller', 'controller,broker'),
    'broker,controller',
    'Whether this node is a broker, a controller or both.',
  ),
  quorum: define(
    matching(
      /^(\d+@[^,@\s]+:\d{1,5})(,\d+@[^,@\s]+:\d{1,5})*$/,
      'id@host:port,… with the peer address of every voter',
    ),
    '1@127.0.0.1:9093',
    'Initial voters of a new cluster. After bootstrap, used to find the controllers.',
  ),
  listen: define(listenAddress, '127.0.0.1:9092', 'Address to listen on for client connections.'),
  'peer-listen': define(
    listenAddress,
    '127.0.0.1:9093',
    'Address to listen on for connections from other nodes.',
  ),
  'http-listen': define(
    listenAddress,
    '127.0.0.1:9094',
    'Address for health checks, metrics and the web console. Uses HTTPS if tls-cert is set and the address is not loopback.',
  ),
  'advertised-listen': define(
    optionalAddress,
    '',
    'Address that clients connect to. Defaults to listen; required if that is a wildcard such as 0.0.0.0.',
  ),
  listeners: define(
    namedAddresses,
    '',
    'Further client listeners, for networks from which the brokers have other addresses. Use the same names on every broker.',
  ),
  'advertised-listeners': define(
    namedAddresses,
    '',
    'Address that the clients of each named listener connect to. Defaults to its address in listeners; required if that is a wildcard.',
  ),
  'listener-security': define(
    matching(
      listenerSyntax.security,
      'name=MODE,… where MODE is plaintext, tls, mtls, plaintext+anonymous or tls+anonymous',
    ),
    '',
    'Security of each named listener. Defaults to that of listen. With +anonymous, clients without credentials have the ACLs of User:ANONYMOUS.',
  ),
  'advertised-peer-listen': define(
    optionalAddress,
    '',
    'Address that other nodes connect to. Defaults to peer-listen; required on a broker if that is a wildcard such as 0.0.0.0.',
  ),
  rack: define(
    matching(/^[a-zA-Z0-9._-]{0,64}$/, 'up to 64 letters, digits, dots, underscores and dashes'),
    '',
    'Failure domain of this broker. The replicas of a partition are spread across racks.',
  ),
  machine: define(
    matching(
      new RegExp(`^[a-zA-Z0-9._-]{0,${limits.maxMachineNameLength}}$`),
      `up to ${limits.maxMachineNameLength} letters, digits, dots, underscores and dashes`,
    ),
    '',
    'Machine that this broker runs on. Two replicas of a partition are never placed on one machine. Defaults to the host name with shards; otherwise the node is a machine of its own.',
  ),
  shards: define(
    { kind: 'integer', min: 0, max: limits.maxShards },
    0,
    'Number of broker processes to run under a supervisor, at most one per core. 0 runs the node in this process.',
  ),
  'session-ms': define(
    ms(100, 600_000),
    2000,
    'A broker that sends no heartbeat for this long is fenced. Use at least eight times the round trip to the controllers.',
  ),
  'heartbeat-ms': define(
    ms(10, 60_000),
    400,
    'Interval between broker heartbeats. At least four are sent per session-ms.',
  ),
  'election-ms': define(
    ms(50, 60_000),
    1000,
    'Voters start an election if the active controller is silent for this long, plus six round trips (at most as long again). Use at least three times the round trip between controllers.',
  ),
  'auto-degrade': define(
    oneOf('on', 'off'),
    'on',
    'Whether the cluster routes around a broker whose disk is slow or full, or that keeps restarting or losing its lease. Set this and the next three alike on every controller.',
  ),
  'slow-flush-ms': define(
    ms(1, 600_000),
    200,
    'A disk is slow if its flushes take at least this long, and five times as long as on other machines.',
  ),
  'degrade-after-ms': define(
    ms(100, dayMs),
    10_000,
    'A broker is degraded once its disk has been slow for this long, or full for a fifth of it. Separate stalls add up if they take over a tenth of the time.',
  ),
  'probation-ms': define(
    ms(100, dayMs),
    30_000,
    'How long a degraded broker must stay well before it is restored. Doubles with each relapse, up to 32 times this.',
  ),
  'shutdown-ms': define(
    ms(0, 600_000),
    15_000,
    'How long a controlled shutdown waits for partition leadership to be transferred. With backed-up topics, it also waits a third as long for a recovery point before that, and for the last uploads afterwards.',
  ),
  'disk-stall-ms': define(
    ms(1000, 600_000),
    10_000,
    'The node is fenced if a flush takes this long, and exits if it takes twice as long.',
  ),
  'inline-write-bytes': define(
    bytes(0, 16 * MiB),
    256 * KiB,
    'Writes up to this size bypass the thread pool; above 64 KiB, only while many logs are written in turn. 0 disables this.',
  ),
  'inline-read-bytes': define(
    bytes(0, 64 * MiB),
    8 * MiB,
    'Fetches read up to this much per tick from the page cache without the thread pool. Needs Linux. 0 disables this.',
  ),
  'memory-bytes': define(
    bytes(64 * MiB, TiB),
    256 * MiB,
    'Buffer memory shared by caches and queues.',
  ),
  'max-connections': define(
    { kind: 'integer', min: 0, max: 10_000_000 },
    0,
    'Signed-in client connections, of both protocols. 0 derives it from the limits on file descriptors and on the heap.',
  ),
  'max-connections-per-address': define(
    { kind: 'integer', min: 0, max: 10_000_000 },
    0,
    'Signed-in client connections from one IP address. 0 means no limit.',
  ),
  'disk-reserve-bytes': define(
    bytes(0, TiB),
    64 * MiB,
    'Writes are rejected while free disk space is below this.',
  ),
  'retention-check-ms': define(ms(100, dayMs), 300_000, 'Interval between log retention checks.'),
  'offsets-retention-ms': define(
    ms(-1, 3_650 * dayMs),
    7 * dayMs,
    'How long the committed offsets of an empty group are retained. -1 means forever.',
  ),
  'group-initial-delay-ms': define(
    ms(0, 300_000),
    defaultGroupTiming.initialDelayMs,
    'How long an empty classic group waits for more members before its first rebalance. A test cluster does not wait.',
  ),
  'group-heartbeat-ms': define(
    ms(100, 60_000),
    defaultGroupTiming.heartbeatMs,
    'How often KIP-848 members send heartbeats, unless their group sets consumer.heartbeat.interval.ms. A test cluster uses 100.',
  ),
  'transaction-max-timeout-ms': define(
    ms(1_000, 7 * dayMs),
    900_000,
    'The longest transaction timeout that a producer may ask for.',
  ),
  'transactional-id-retention-ms': define(
    ms(1_000, 3_650 * dayMs),
    7 * dayMs,
    'How long an idle transactional ID is remembered.',
  ),
  'cleaner-check-ms': define(
    ms(100, dayMs),
    15_000,
    'Interval between checks for logs to compact.',
  ),
  'cleaner-bytes-per-second': define(
    bytes(64 * KiB, TiB),
    64 * MiB,
    'Rate limit for the reads and writes of compaction, across all logs.',
  ),
  'cleaner-memory-bytes': define(
    bytes(64 * KiB, 1024 * MiB),
    128 * MiB,
    'The most memory that compaction uses for keys, at 20 bytes each. It is allocated only while needed. Logs with more keys take several passes.',
  ),
  'reassignment-bytes-per-second': define(
    bytes(0, TiB),
    64 * MiB,
    'Rate limit for sending existing records to replicas added by a reassignment. 0 means no limit.',
  ),
  'auto-repair-after-ms': define(
    ms(0, 30 * dayMs),
    900_000,
    'How long a broker may be down before its replicas are rebuilt on other brokers. 0 disables automatic repair. Set the same value on every controller.',
  ),
  'scrub-bytes-per-second': define(
    bytes(0, TiB),
    2 * MiB,
    'Rate at which flushed log data is re-read to detect corruption. 0 disables scrubbing.',
  ),
  'remote-storage': define(
    matching(/^.*$/s, 'an s3:// or file:// URL, or empty'),
    '',
    'Bucket for tiered topics and backups, the same on every broker: s3://bucket/prefix, with optional region and endpoint parameters, or file:///path. "highwater dev" uses a local directory.',
  ),
  'backup-interval-ms': define(
    ms(100, dayMs),
    30_000,
    'Interval between recovery points in remote-storage. Each one uploads the records that are waiting.',
  ),
  'backup-retention-ms': define(
    ms(100, 3_650 * dayMs),
    dayMs,
    'How far back a restore can go. Deleted topics and records stay in the bucket for that long.',
  ),
  'auto-create-topics': define(
    oneOf('on', 'off'),
    'off',
    'Whether a missing topic is created, with the cluster-wide defaults, when a Kafka client asks for that. "highwater dev" and test clusters turn this on.',
  ),
  'log-level': define(
    oneOf('debug', 'info', 'warn', 'error', 'silent'),
    'info',
    'Minimum level of log messages. "highwater cluster log-level" changes it while the node runs.',
  ),
  'tls-cert': define(
    credentialPath,
    '',
    "This node's certificate chain (PEM). Enables TLS, together with tls-key.",
  ),
  'tls-key': define(credentialPath, '', "This node's private key (PEM)."),
  'tls-ca': define(
    credentialPath,
    '',
    'CA certificates (PEM) for verifying nodes. Clients may use them too. Without it, peer links are not encrypted.',
  ),
  'tls-client-ca': define(
    credentialPath,
    '',
    'CA certificates (PEM) for clients only. The peer port refuses what they sign.',
  ),
  'tls-peer-names': define(
    {
      kind: 'text',
      pattern: /^$|^(\*\.)?[\w.:-]+(,(\*\.)?[\w.:-]+)*$/,
      expected: 'comma-separated host names, IP addresses or patterns such as *.example.org',
    },
    '',
    'If set, the peer port accepts only certificates that have one of these subject alternative names.',
  ),
  'tls-client-auth': define(
    oneOf('required', 'none'),
    'required',
    'Whether clients must present a certificate signed by tls-client-ca or tls-ca. Nodes always must.',
  ),
  'tokens-file': define(
    credentialPath,
    '',
    'File of bearer tokens, with one "token principal role,role" entry per line.',
  ),
  'super-user': define(
    matching(/^[^\p{Cc}:*]{0,255}$/u, 'a user name without : or *'),
    '',
    'Name of an administrator that no ACL restricts, whose password is in HIGHWATER_SUPER_USER_PASSWORD. Turns authentication on.',
  ),
  'super-user-password': define(
    password,
    '',
    'Password of the super-user. It has no flag, because other local users can read a command line.',
  ),
  'allow-plaintext-passwords': define(
    { kind: 'boolean' },
    'false',
    'Accept passwords from other machines without TLS, for example behind a proxy that terminates it.',
  ),
  'sasl-mechanisms': define(
    listOf(saslMechanisms),
    saslMechanisms.join(),
    'SASL mechanisms that Kafka clients may use once authentication is on.',
  ),
  'sasl-session-ms': define(
    ms(0, 30 * dayMs),
    0,
    'Kafka clients must authenticate again after this long. 0 means only when their token expires.',
  ),
  'oidc-issuer': define(
    matching(/^\S*$/, 'an issuer without spaces'),
    '',
    'The exact "iss" claim of accepted OIDC tokens. Turns authentication on, together with oidc-audience and oidc-jwks-url.',
  ),
  'oidc-audience': define(
    matching(/^.*$/, 'an audience'),
    '',
    'A value that the "aud" claim of an OIDC token must contain.',
  ),
  'oidc-jwks-url': define(
    matching(
      /^$|^(https:\/\/[^\s/@]+|http:\/\/(localhost|127\.0\.0\.1|\[::1\])(:\d+)?)\/\S*$/,
      'an https URL, or an http URL on loopback',
    ),
    '',
    'Where the OIDC provider publishes its signing keys.',
  ),
  'oidc-algorithms': define(
    listOf([
      'RS256',
      'RS384',
      'RS512',
      'PS256',
      'PS384',
      'PS512',
      'ES256',
      'ES384',
      'ES512',
      'EdDSA',
    ]),
    'RS256,ES256',
    'Accepted signature algorithms of OIDC tokens.',
  ),
  'oidc-principal-claim': define(
    matching(/^\S+$/, 'the name of a claim'),
    'sub',
    'The claim of an OIDC token that names the principal. Users must not be able to choose its value.',
  ),
  console: define(
    oneOf('auto', 'on', 'off'),
    'auto',
    'Whether to serve the web console on http-listen. auto enables it on loopback, and on other addresses only with both authentication and insecure-listen.',
  ),
  'console-client-auth': define(
    oneOf('required', 'none'),
    'none',
    'Whether browsers must present a client certificate before they can sign in. If so, http-listen uses HTTPS even on loopback.',
  ),
  'console-read-only': define(
    { kind: 'boolean' },
    'false',
    'Reject all changes made through the web console, whatever the roles of the user.',
  ),
  'insecure-listen': define(
    { kind: 'boolean' },
    'false',
    'Allow listening on non-loopback addresses without TLS or authentication.',
  ),
};

export type SettingName = keyof typeof definitions;

export const nodeSettings: readonly SettingDefinition[] = Object.entries(definitions).map(
  ([name, definition]) => Object.assign({ name }, definition),
);

/** The settings that may be given on a command line. */
export const nodeFlags = nodeSettings.filter(({ type }) => type !== password);

interface QuorumVoter extends Address {
  readonly nodeId: NodeId;
}

/** A node's validated settings. The definitions above describe each one. */
export type NodeConfig = Readonly<ReturnType<typeof toConfig>>;

/** Applies `values` over the defaults. Returns the config, or a message per invalid setting. */
export function parseNodeConfig(
  values: ReadonlyMap<string, string>,
): { readonly config: NodeConfig } | { readonly errors: readonly string[] } {
  const errors = [...values].flatMap(([name, value]) => {
    const setting = nodeSettings.find((candidate) => candidate.name === name);
    const error =
      setting === undefined
        ? unknownSetting(name, value, Object.keys(definitions))
        : validateSetting(setting, value);
    return error === undefined ? [] : formatSettingError(error);
  });
  if (errors.length > 0) return { errors };
  try {
    return { config: toConfig((name) => values.get(name) ?? definitions[name].default) };
  } catch (caught) {
    return { errors: [HighwaterError.from(caught).message] };
  }
}

/** Like `parseNodeConfig`, but throws INVALID_CONFIG. */
export function createNodeConfig(values: Readonly<Record<string, string>>): NodeConfig {
  const parsed = parseNodeConfig(new Map(Object.entries(values)));
  if ('errors' in parsed) throw invalidConfig(parsed.errors.join('; '));
  return parsed.config;
}

/** Converts values that have already been validated against their definitions. */
function toConfig(text: (name: SettingName) => string) {
  const number = (name: SettingName) => Number(text(name));
  const address = (name: SettingName) => (text(name) === '' ? undefined : parseAddress(text(name)));
  const bucket = text('remote-storage');
  return {
    dataDirectory: text('data'),
    nodeId: nodeId(number('node-id')),
    roles: text('roles').split(',') as readonly ('broker' | 'controller')[],
    quorum: parseQuorum(text('quorum')),
    listen: parseAddress(text('listen')),
    peerListen: parseAddress(text('peer-listen')),
    httpListen: parseAddress(text('http-listen')),
    advertisedListen: address('advertised-listen'),
    listeners: parseListeners(text),
    advertisedPeerListen: address('advertised-peer-listen'),
    rack: text('rack'),
    machineName: text('machine') || undefined,
    shards: number('shards'),
    sessionMs: number('session-ms'),
    heartbeatMs: number('heartbeat-ms'),
    electionMs: number('election-ms'),
    degradation: parseDegradation(text),
    shutdownMs: number('shutdown-ms'),
    diskStallMs: number('disk-stall-ms'),
    inlineWriteBytes: number('inline-write-bytes'),
    inlineReadBytes: number('inline-read-bytes'),
    memoryBytes: number('memory-bytes'),
    maxConnections: number('max-connections'),
    maxConnectionsPerAddress: number('max-connections-per-address'),
    diskReserveBytes: number('disk-reserve-bytes'),
    retentionCheckMs: number('retention-check-ms'),
    offsetsRetentionMs: number('offsets-retention-ms'),
    groupTiming: {
      initialDelayMs: number('group-initial-delay-ms'),
      heartbeatMs: number('group-heartbeat-ms'),
    },
    transactions: {
      maxTimeoutMs: number('transaction-max-timeout-ms'),
      idRetentionMs: number('transactional-id-retention-ms'),
    },
    autoCreateTopics: text('auto-create-topics') === 'on',
    cleanerCheckMs: number('cleaner-check-ms'),
    cleanerBytesPerSecond: number('cleaner-bytes-per-second'),
    cleanerMemoryBytes: number('cleaner-memory-bytes'),
    reassignmentBytesPerSecond: number('reassignment-bytes-per-second'),
    autoRepairAfterMs: number('auto-repair-after-ms'),
    scrubBytesPerSecond: number('scrub-bytes-per-second'),
    remoteStorage: bucket === '' ? undefined : parseStorageUrl(bucket, 'remote-storage'),
    backup: {
      intervalMs: number('backup-interval-ms'),
      retentionMs: number('backup-retention-ms'),
    },
    logLevel: text('log-level') as 'debug' | 'info' | 'warn' | 'error' | 'silent',
    ...toSecurityConfig(text),
    console: text('console') as 'auto' | 'on' | 'off',
    consoleRequiresCertificate: text('console-client-auth') === 'required',
    consoleReadOnly: text('console-read-only') === 'true',
    insecureListen: text('insecure-listen') === 'true',
    described: describeSettings(text),
  };
}

function toSecurityConfig(text: (name: SettingName) => string) {
  const path = (name: SettingName) => (text(name) === '' ? undefined : text(name));
  return {
    tlsCert: path('tls-cert'),
    tlsKey: path('tls-key'),
    tlsCa: path('tls-ca'),
    tlsClientCa: path('tls-client-ca'),
    tlsPeerNames: listItems(text('tls-peer-names')),
    requiresClientCertificates: text('tls-ca') !== '' && text('tls-client-auth') === 'required',
    tokensFile: path('tokens-file'),
    superUser: parseSuperUser(text('super-user'), text('super-user-password')),
    requiresAuthentication:
      text('tokens-file') !== '' || text('super-user') !== '' || text('oidc-issuer') !== '',
    allowsPlaintextPasswords: text('allow-plaintext-passwords') === 'true',
    saslMechanisms: saslMechanisms.filter((name) =>
      text('sasl-mechanisms').split(',').includes(name),
    ),
    saslSessionMs: Number(text('sasl-session-ms')),
    oidc: parseOidc(text),
  };
}

/** The effective settings as clients may see them, without credentials or their locations. */
function describeSettings(text: (name: SettingName) => string): readonly SettingDescription[] {
  return nodeSettings.map(({ name, type, description, default: defaultValue }) => {
    const value = text(name as SettingName);
    const isHidden = (type === credentialPath || type === password) && value !== '';
    return {
      name,
      value: isHidden ? '(hidden)' : hideUrlSecrets(value),
      isDefault: value === defaultValue,
      description,
    };
  });
}

/** Hides the user, password and query of a web URL. A bucket's URL is refused if it has credentials. */
function hideUrlSecrets(value: string): string {
  if (!/^https?:\/\//i.test(value)) return value;
  return value.replace(/([?#]).*/s, '$1(hidden)').replace(/\/\/.*@/s, '//(hidden)@');
}

function parseSuperUser(name: string, secret: string) {
  if (name === '' && secret === '') return undefined;
  if (name !== '' && secret !== '') return { name, password: secret };
  throw invalidConfig('super-user and HIGHWATER_SUPER_USER_PASSWORD must be set together');
}

function parseDegradation(text: (name: SettingName) => string) {
  return {
    isEnabled: text('auto-degrade') === 'on',
    slowFlushMs: Number(text('slow-flush-ms')),
    afterMs: Number(text('degrade-after-ms')),
    probationMs: Number(text('probation-ms')),
  };
}

function parseOidc(text: (name: SettingName) => string) {
  const required = {
    issuer: text('oidc-issuer'),
    audience: text('oidc-audience'),
    jwksUrl: text('oidc-jwks-url'),
  };
  if (Object.values(required).every((value) => value === '')) return undefined;
  if (Object.values(required).includes(''))
    throw invalidConfig('oidc-issuer, oidc-audience and oidc-jwks-url must be set together');
  return {
    ...required,
    algorithms: text('oidc-algorithms').split(','),
    principalClaim: text('oidc-principal-claim'),
  };
}

function parseQuorum(text: string): readonly QuorumVoter[] {
  const voters = text.split(',').map((entry) => {
    const [id, address = ''] = entry.split('@');
    const { host, port } = parseAddress(address);
    return { nodeId: nodeId(Number(id)), host, port };
  });
  if (new Set(voters.map((voter) => voter.nodeId)).size < voters.length)
    throw invalidConfig(`quorum ${JSON.stringify(text)} lists the same node ID twice`);
  return voters;
}

/** Rejects a quorum that lists another node at this node's own peer address. */
export function checkQuorumAddresses({ nodeId: self, quorum, peerListen }: NodeConfig): void {
  const voter = quorum.find(
    ({ host, port }) => host === peerListen.host && port === peerListen.port,
  );
  if (voter === undefined || voter.nodeId === self) return;
  throw invalidConfig(
    `quorum lists node ${voter.nodeId} at ${formatHostPort(peerListen)}, which is the peer-listen address of this node (${self}); set quorum to the voters of the cluster to join`,
  );
}

function invalidConfig(message: string): HighwaterError {
  return new HighwaterError('INVALID_CONFIG', message);
}
