/**
 * Fuzzes the public API of a simulated cluster with well-formed but unusual requests. A request may
 * succeed or be rejected, but must never cause an INTERNAL error, crash a node or leave data that
 * recovery cannot read. A topic that no request names must keep its records and stay writable.
 */

import { noTopicId } from '../../../../broker/api/hosted-partitions.ts';
import type { Client } from '../../../../client/client.ts';
import { produceService } from '../../../../proto/generated/highwater/v1/produce.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { guardLockFor } from '../../../../proto/model/settings/topic-state.ts';
import type { RpcChannel, RpcCodec } from '../../../../proto/runtime/rpc.ts';
import { valuesOf } from '../../../client/support/records.ts';
import type { SimCluster } from '../../../sim/cluster/sim-cluster.ts';
import { connectClient, startCluster } from '../../../sim/scenarios/setup.ts';
import { formatError } from '../../../sim/world.ts';
import { type PublicMethod, publicMethods } from '../../../support/public-methods.ts';
import { type FuzzRandom, oneOf, seededRandom, several } from '../random.ts';
import { requestTypeOf, sampleMessage } from '../targets/sample-messages.ts';
import {
  type Claims,
  groupNames,
  plausibleValues,
  randomProduceRequest,
  restoringTopic,
  topicNames,
} from './requests.ts';

export interface ApiFuzzReport {
  /** Paths of the methods that returned at least one response. */
  readonly succeeded: ReadonlySet<string>;
  /** Empty if the run passed. */
  readonly violations: readonly string[];
}

type Method = Pick<PublicMethod, 'kind' | 'path'>;

const writes: readonly Method[] = [produceService.produce, produceService.produceStream];
const callers = 4;
const callsEach = 200;
const waitMs = 600;
/** Idle time before the power loss: none, enough for compaction, or enough for retention. */
const idleTimesMs = [0, 20_000, 20_000, 310_000];
const rawCodec: RpcCodec<Buffer> = { encode: (bytes) => [bytes], decode: (bytes) => bytes };

/** Half of the requests are writes, and the others are drawn from `methods`. */
export async function fuzzApi(
  seed: number,
  methods: readonly Method[] = publicMethods,
): Promise<ApiFuzzReport> {
  const roles = ['broker,controller', 'broker,controller', 'broker,controller', 'broker'] as const;
  const tiering = { checkMs: 1_000, orphanGraceMs: 60_000 };
  const { world, cluster, client } = await startCluster(roles, 2_000, { tiering });
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 600_000);
  const report = { succeeded: new Set<string>(), violations: [] as string[] };
  try {
    await run(prepare(client));
    const claims = await run(claim(client));
    const all = Array.from({ length: callers }, (_, at) => seededRandom(seed * callers + at));
    await run(
      Promise.all(all.map((random) => runCaller(cluster, { claims, methods }, random, report))),
    );
    await run(client.admin.alterTopic(restoringTopic, { 'guard.lock': undefined }));
    await run(client.close());
    await world.time.advance(oneOf(seededRandom(seed), idleTimesMs));
    for (const node of cluster.nodes) node.losePower();
    for (const node of cluster.nodes) node.start();
    // Use a new client: a restarted simulated machine does not reset its old connections.
    await run(connectClient(cluster).then(expectUsable));
  } catch (caught) {
    report.violations.push(formatError(caught));
  }
  for (const situation of world.reached.keys())
    if (/^(node-failed|error) /.test(situation) && situation !== 'error broker-unknown')
      report.violations.push(situation);
  return report;
}

async function prepare(client: Client): Promise<void> {
  await client.admin.createTopic({ name: 'kept', partitions: 1 });
  await client.admin.createTopic({
    name: restoringTopic,
    partitions: 1,
    config: { 'guard.lock': guardLockFor({ kind: 'restoring', sourceId: noTopicId }) },
  });
  for (const [at, name] of topicNames.entries()) {
    const policy = (['delete', 'compact', 'compact,delete'] as const)[at];
    const config = {
      'cleanup.policy': policy,
      'segment.bytes': '4096',
      'retention.ms': '60000',
    } as const;
    await client.admin.createTopic({ name, partitions: 3, config });
    await client.admin.createQueue({ name, topics: [name] });
  }
  const producer = client.producer();
  for (const value of ['a', 'b', 'c']) await producer.send({ topic: 'kept', value });
  await producer.close();
  for (const group of groupNames)
    await client.groups.reset(group, { topic: 'one', to: 'earliest' });
}

async function claim(client: Client): Promise<Claims> {
  const transactionalId = 'teller';
  const records = topicNames.map((topic) => ({ topic, key: 'k', value: 'v' }));
  await client.producer({ transactionalId }).transaction((tx) => tx.sendBatch(records));
  return {
    lock: await client.lock('one'),
    transaction: await client.transactions.describe(transactionalId),
  };
}

async function runCaller(
  cluster: SimCluster,
  { claims, methods }: { readonly claims: Claims; readonly methods: readonly Method[] },
  random: FuzzRandom,
  report: { readonly succeeded: Set<string>; readonly violations: string[] },
): Promise<void> {
  const { connector } = cluster.clientRuntime(`caller-${random.below(2 ** 30)}`);
  const channels = cluster.addresses.map((address) => connector.connect(address, 'control'));
  for (let left = callsEach; left > 0; left--) {
    if (random.below(200) === 0) await restartRandomNode(cluster, random);
    const isWrite = random.below(2) === 0;
    const { kind, path } = oneOf(random, isWrite ? writes : methods);
    const override = plausibleValues(cluster.image, claims, random);
    const count = kind === 'unary' ? 1 : 1 + random.below(5);
    const messages = several(count, () =>
      isWrite
        ? randomProduceRequest(random, override)
        : sampleMessage(requestTypeOf(path), random, override),
    );
    const responses = await call(cluster, oneOf(random, channels), { kind, path }, messages);
    if (responses.some((response) => Buffer.isBuffer(response))) report.succeeded.add(path);
    const sent = messages.map((message) => message.toString('hex')).join(' ');
    for (const response of responses)
      if (isInternalError(response)) report.violations.push(`${path} ${sent}: ${String(response)}`);
  }
}

/** The other callers keep running during the restart. */
async function restartRandomNode({ nodes, world }: SimCluster, random: FuzzRandom): Promise<void> {
  const node = oneOf(random, nodes);
  node.kill();
  await world.sleep(random.below(3_000));
  node.start();
}

/** Also detects per-partition errors, whose code is a string inside the response. */
function isInternalError(response: Buffer | HighwaterError): boolean {
  return Buffer.isBuffer(response) ? response.includes('INTERNAL') : response.code === 'INTERNAL';
}

async function call(
  { world }: SimCluster,
  channel: RpcChannel,
  { kind, path }: Method,
  messages: readonly Buffer[],
): Promise<readonly (Buffer | HighwaterError)[]> {
  const raw = { path, request: rawCodec, response: rawCodec };
  if (kind === 'unary') {
    const pending = channel.unary({ kind, ...raw }, Buffer.concat(messages), {
      timeoutMs: waitMs,
    });
    return [await pending.catch((caught: unknown) => HighwaterError.from(caught))];
  }
  const responses: (Buffer | HighwaterError)[] = [];
  const stream = channel.stream(
    { kind, ...raw },
    {
      onMessage: (response) => void responses.push(response),
      onClose: (error) => void (error && responses.push(error)),
    },
  );
  for (const message of messages) {
    stream.send(message);
    await world.sleep(waitMs / 6);
  }
  stream.cancel();
  return responses;
}

/**
 * Throws unless `kept` is intact, every topic is readable and writable, and groups can be joined.
 */
async function expectUsable(client: Client): Promise<void> {
  const producer = client.producer();
  await producer.send({ topic: 'kept', value: 'd' });
  const values = await valuesIn(client, 'kept');
  if (values.join('') !== 'abcd')
    throw new Error(`topic "kept" contains ${values.join()}, expected a,b,c,d`);
  for (const { name } of await client.admin.listTopics()) {
    await valuesIn(client, name).catch((caught: unknown) => {
      // Brokers validate batches, not individual records, so a reader may find a malformed one.
      if (HighwaterError.from(caught).code !== 'INVALID_RECORD') throw caught;
    });
    if (!name.startsWith('__')) await producer.send({ topic: name, key: 'k', value: 'v' });
  }
  for (const group of groupNames) {
    const consumer = client.consumer({ group, topics: ['kept'], from: 'earliest' });
    for await (const { value } of consumer) if (String(value) === 'd') break;
    await consumer.close();
  }
  for (const { group } of await client.groups.list()) await client.groups.describe(group);
}

function valuesIn(client: Client, topic: string): Promise<string[]> {
  return valuesOf(
    client.reader({ topic, from: 'earliest', to: 'latest', onOutOfRange: 'earliest' }),
  );
}
