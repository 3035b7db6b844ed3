/**
 * Every method of the public API, called with well-formed messages that nobody would send, on a simulated cluster.
 * Each may be refused or obeyed. None may be a defect, end a node, or leave something behind that a start cannot
 * read; and a topic that no call has named keeps its records and takes more.
 */
import type { Client } from '../../../client/client.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { RpcChannel, RpcCodec } from '../../../proto/runtime/rpc.ts';
import type { SimCluster } from '../../sim/cluster/sim-cluster.ts';
import { connectClient, startCluster } from '../../sim/scenarios/setup.ts';
import { formatError } from '../../sim/world.ts';
import { type PublicMethod, publicMethods } from '../../support/public-methods.ts';
import { oneOf, several } from '../network/attack.ts';
import { type FuzzRandom, seededRandom } from '../random.ts';
import { requestTypeOf, sampleMessage } from '../targets/sample-messages.ts';
import { oddWrite } from './odd-writes.ts';
import { plausibleValues, topicNames } from './plausible-values.ts';
import { expectUsable } from './usable.ts';

export interface OddCallsReport {
  /** The methods of which a call was obeyed. */
  readonly obeyed: ReadonlySet<string>;
  /** What must not be, a sentence each. */
  readonly faults: readonly string[];
}

type Method = Pick<PublicMethod, 'kind' | 'path'>;

const writes: readonly Method[] = [produceService.produce, produceService.produceStream];
const callers = 4;
const callsEach = 200;
const waitMs = 600;
/** Before the power goes: none, enough for compaction, enough for retention. */
const restsMs = [0, 20_000, 20_000, 310_000];
const asItIs: RpcCodec<Buffer> = { encode: (bytes) => [bytes], decode: (bytes) => bytes };

export async function callOddly(seed: number): Promise<OddCallsReport> {
  const roles = ['broker,controller', 'broker,controller', 'broker,controller', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 600_000);
  const report = { obeyed: new Set<string>(), faults: [] as string[] };
  try {
    await run(prepare(client));
    await run(client.close());
    const all = Array.from({ length: callers }, (_, at) => seededRandom(seed * callers + at));
    await run(Promise.all(all.map((random) => keepCalling(cluster, random, report))));
    await world.time.advance(oneOf(seededRandom(seed), restsMs));
    for (const node of cluster.nodes) node.losePower();
    for (const node of cluster.nodes) node.start();
    // Not the same client: a simulated machine that is back does not reset the connections of before.
    await run(connectClient(cluster).then(expectUsable));
  } catch (caught) {
    report.faults.push(formatError(caught));
  }
  for (const situation of world.reached.keys())
    if (/^(node-failed|error) /.test(situation) && situation !== 'error broker-unknown')
      report.faults.push(situation);
  return report;
}

async function prepare(client: Client): Promise<void> {
  await client.admin.createTopic({ name: 'kept', partitions: 1 });
  for (const [at, name] of topicNames.entries()) {
    const policy = ['delete', 'compact', 'compact,delete'][at] ?? '';
    const config = { 'cleanup.policy': policy, 'segment.bytes': '4096', 'retention.ms': '60000' };
    await client.admin.createTopic({ name, partitions: 3, config });
  }
  const producer = client.producer();
  for (const value of ['a', 'b', 'c']) await producer.send({ topic: 'kept', value });
  await producer.close();
}

async function keepCalling(
  cluster: SimCluster,
  random: FuzzRandom,
  report: { readonly obeyed: Set<string>; readonly faults: string[] },
): Promise<void> {
  const { connector } = cluster.clientRuntime(`caller-${random.below(2 ** 30)}`);
  const channels = cluster.addresses.map((address) => connector.connect(address, 'control'));
  for (let left = callsEach; left > 0; left--) {
    if (random.below(200) === 0) await restartOne(cluster, random);
    const isWrite = random.below(2) === 0;
    const { kind, path } = oneOf(random, isWrite ? writes : publicMethods);
    const chosen = plausibleValues(cluster.image, random);
    const count = kind === 'unary' ? 1 : 1 + random.below(5);
    const messages = several(count, () =>
      isWrite ? oddWrite(random, chosen) : sampleMessage(requestTypeOf(path), random, chosen),
    );
    const answers = await call(cluster, oneOf(random, channels), { kind, path }, messages);
    if (answers.some((answer) => Buffer.isBuffer(answer))) report.obeyed.add(path);
    const sent = messages.map((message) => message.toString('hex')).join(' ');
    for (const answer of answers)
      if (isDefect(answer)) report.faults.push(`${path} ${sent}: ${String(answer)}`);
  }
}

/** While the other callers go on. */
async function restartOne({ nodes, world }: SimCluster, random: FuzzRandom): Promise<void> {
  const node = oneOf(random, nodes);
  node.kill();
  await world.sleep(random.below(3_000));
  node.start();
}

/** Of the whole call, or of one of its parts, where the code travels as text. */
function isDefect(answer: Buffer | HighwaterError): boolean {
  return Buffer.isBuffer(answer) ? answer.includes('INTERNAL') : answer.code === 'INTERNAL';
}

async function call(
  { world }: SimCluster,
  channel: RpcChannel,
  { kind, path }: Method,
  messages: readonly Buffer[],
): Promise<readonly (Buffer | HighwaterError)[]> {
  const raw = { path, request: asItIs, response: asItIs };
  if (kind === 'unary') {
    const asked = channel.unary({ kind, ...raw }, Buffer.concat(messages), { deadlineMs: waitMs });
    return [await asked.catch((caught: unknown) => HighwaterError.from(caught))];
  }
  const answers: (Buffer | HighwaterError)[] = [];
  const stream = channel.stream(
    { kind, ...raw },
    {
      onMessage: (answer) => void answers.push(answer),
      onClose: (error) => void (error && answers.push(error)),
    },
  );
  for (const message of messages) {
    stream.send(message);
    await world.sleep(waitMs / 6);
  }
  stream.cancel();
  return answers;
}
