/** The nodes, network and clients of one run of the lab, and what each of the user's actions does to them. */
import { type Client, openClient } from '../../../../client/client.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { TopicConfig } from '../../../../proto/model/settings/topic-config.ts';
import { sleep } from '../../../../proto/runtime/sleep.ts';
import type { Fact } from '../../../console/lesson-messages.ts';
import { networkPresets } from '../../../testing/network.ts';
import { MemoryNetwork } from '../../../testing/virtual/link/memory-network.ts';
import type { MemoryRpcNetwork } from '../../../testing/virtual/rpc/memory-rpc-network.ts';
import { SeededRandom } from '../../../testing/virtual/seeded-random.ts';
import {
  connectHosts,
  hostName,
  type VirtualWorld,
} from '../../../testing/virtual/virtual-network.ts';
import type { VirtualTime } from '../../../testing/virtual/virtual-time.ts';
import { ClusterRecorder } from '../../recorder/cluster-recorder.ts';
import { formatList, formatMs, formatNodes } from '../../recorder/wording.ts';
import type { Action, LabSettings, Links, NodeAction, Scenario } from '../messages.ts';
import { nodesOf } from '../scenario.ts';
import { LabConsumer } from './consumer.ts';
import { Journal } from './journal.ts';
import { Ledger } from './ledger.ts';
import { baseDelay, clients, LabLinks } from './links.ts';
import { Machine } from './machine.ts';
import { LabProducer } from './producer.ts';
import { target } from './records.ts';
import { Traffic } from './traffic.ts';
import { nameOfParty } from './wire-reader.ts';

const startTimeoutMs = 30_000;
/** Lets the followers and the consumer connect, so that a run begins at rest. */
const settleMs = 1_000;
const retryMs = 500;

export class LabCluster {
  readonly journal: Journal;
  readonly traffic: Traffic;
  readonly #scenario: Scenario;
  readonly #world: VirtualWorld;
  readonly #links: LabLinks;
  readonly #rpc: MemoryRpcNetwork;
  readonly #ledger: Ledger;
  readonly #recorder: ClusterRecorder;
  readonly #machines: readonly Machine[];
  #clients:
    | { readonly operator: Client; readonly producer: LabProducer; readonly consumer: LabConsumer }
    | undefined;
  #hasSkippedFlushes: boolean;
  #hasLeader = false;
  /** Changes of the topic's settings apply in order, once a controller is available. */
  #configured = Promise.resolve();
  #defect: string | undefined;

  constructor(scenario: Scenario, time: VirtualTime, onFact: (fact: Fact) => void) {
    const random = new SeededRandom(scenario.seed);
    const world = { time, random, network: new MemoryNetwork(time.clock, random.fork('network')) };
    const { brokers, controllers } = nodesOf(scenario);
    const links = new LabLinks(scenario.settings.network, brokers.length + controllers.length);
    const rpc = connectHosts(world, baseDelay, links.network, (from, to) =>
      links.network.route(links.hostNamed(from), links.hostNamed(to)),
    );
    const journal = new Journal(
      () => time.now(),
      (fact) => {
        if (fact.kind === 'partition') this.#hasLeader = fact.leader !== null;
        this.#ledger.observe(fact);
        onFact(fact);
      },
    );
    const recorder = new ClusterRecorder(journal, journal, '', clients);
    this.#scenario = scenario;
    [this.#world, this.#links, this.#rpc] = [world, links, rpc];
    [this.journal, this.#recorder] = [journal, recorder];
    this.#ledger = new Ledger(journal, scenario.replicas);
    this.#hasSkippedFlushes = scenario.settings.flush === 'os';
    this.traffic = new Traffic(journal, links);
    this.traffic.tap(world.network, rpc);
    const context = { world, rpc, journal, recorder, fail: (text: string) => this.fail(text) };
    this.#machines = [...brokers, ...controllers].map(
      (id) => new Machine(context, id, nodeSettings(id, controllers)),
    );
  }

  /** A broken guarantee, or a defect. */
  get failure(): string | undefined {
    return this.#ledger.violation ?? this.#defect;
  }

  fail(problem: string): void {
    this.#defect ??= problem;
  }

  /** Drives virtual time until the partition is ready, which becomes time 0. */
  async start(): Promise<void> {
    const { time } = this.#world;
    const { replicas, settings } = this.#scenario;
    const run = <Value>(work: Promise<Value>) => time.complete(work, startTimeoutMs);
    for (const { node } of this.#machines) node.start();
    const isReady = () => this.#machines.every(({ node }) => node.running?.readiness.isReady);
    await time.runUntil(isReady, startTimeoutMs);
    const operator = await run(this.#connect('operator'));
    const assignment = [nodesOf(this.#scenario).brokers.slice(0, replicas)];
    const config = topicConfig(settings);
    await run(operator.admin.createTopic({ name: target.topic, assignment, config }));
    const { journal } = this;
    const context = { clock: time.clock, journal, ledger: this.#ledger, recorder: this.#recorder };
    const producer = new LabProducer(context, await run(this.#connect('producer')), settings.acks);
    await run(producer.warmUp(operator));
    const { readFrom, consistency } = settings;
    const consumer = new LabConsumer(context, await run(this.#connect('consumer')), {
      readFrom,
      consistency,
    });
    this.#clients = { operator, producer, consumer };
    await time.advance(settleMs);
    this.#recorder.watchNetwork(
      this.#links.network,
      (host) => this.#links.partyOf(host),
      (route) => this.#links.addedDelayMs(route),
    );
    journal.begin();
    const text = 'The cluster is ready. Node 1 leads the partition, which is empty.';
    journal.tell(['chapter', text]);
  }

  /** Records the changes since the last call. */
  report(): void {
    for (const machine of this.#machines) machine.report();
  }

  act(action: Action): void {
    const { journal } = this;
    switch (action.kind) {
      case 'send':
        return this.#clients?.producer.sendOne();
      case 'read':
        return void this.#clients?.consumer.readOnce(this.#clients.producer.token);
      case 'stream':
        return this.#clients?.producer.stream(action.perSecond);
      case 'slow-disk':
        return this.#machines[action.node - 1]?.slowDisk(action.flushMs);
      case 'cut':
        journal.tell([
          'fault',
          `${describeLinks(action)} cut.`,
          'Nobody is told. Messages wait at the cut until it is healed, or until their connection times out.',
        ]);
        return this.#links.change(action, { isCut: true });
      case 'delay':
        journal.tell(['fault', `${describeLinks(action)} delayed by ${formatMs(action.delayMs)}.`]);
        return this.#links.change(action, { delayMs: action.delayMs });
      case 'heal':
        journal.tell(['repair', `${describeLinks(action)} healed.`]);
        return this.#links.change(action);
      case 'heal-all':
        journal.tell(['repair', 'All links work again.']);
        return this.#links.healAll();
      case 'configure':
        return this.#configure(action.settings);
      case 'force-election':
        return this.#forceElection();
      case 'crash':
      case 'cut-power':
      case 'freeze':
      case 'resume':
      case 'restart':
      case 'wipe':
        return this.#actOnNode(action.kind, action.node);
    }
  }

  #actOnNode(action: NodeAction, node: number): void {
    const losesStorage = action === 'wipe' || (action === 'cut-power' && this.#hasSkippedFlushes);
    const machine = this.#machines[node - 1];
    // The ledger must know of the cause before it sees the empty log.
    const isRunning = machine?.node.state !== 'down';
    if (losesStorage && (isRunning || action === 'wipe') && node <= this.#scenario.brokers)
      this.#ledger.onStorageLost(node);
    machine?.act(action);
  }

  #configure(settings: Partial<LabSettings>): void {
    const { acks, network, flush } = settings;
    const tell = (text: string) => this.journal.tell(['step', text]);
    if (acks !== undefined && this.#clients !== undefined) {
      this.#clients.producer.acks = acks;
      tell(`The producer now sends at acks=${acks}.`);
    }
    if ((settings.readFrom ?? settings.consistency) !== undefined)
      this.#clients?.consumer.configure(settings);
    if (network !== undefined) {
      this.#links.setPreset(network);
      tell(`The network is now "${network}": ${networkPresets[network].summary}.`);
    }
    this.#hasSkippedFlushes ||= flush === 'os';
    const config = topicConfig(settings);
    if (Object.keys(config).length > 0)
      this.#configured = this.#configured.then(() => this.#alterTopic(config));
  }

  async #alterTopic(config: TopicConfig): Promise<void> {
    const changes = formatList(
      Object.entries(config).map(([name, value]) => `${name}=${String(value)}`),
    );
    for (let attempt = 0; ; attempt++) {
      try {
        await this.#clients?.operator.admin.alterTopic(target.topic, config);
        return this.journal.tell(['step', `The topic now has ${changes}.`]);
      } catch (caught) {
        const text = `The change to ${changes} has to wait for a broker and a controller.`;
        if (attempt === 0) this.journal.tell(['event', text, HighwaterError.from(caught).message]);
        await sleep(this.#world.time.clock, retryMs);
      }
    }
  }

  #forceElection(): void {
    if (this.#hasLeader)
      return this.journal.tell(['step', 'Nothing happens, because the partition has a leader.']);
    this.journal.tell([
      'step',
      'An operator asks for an unclean election.',
      'That takes the best log that is left, even if acknowledged records are lost.',
    ]);
    this.#clients?.operator.admin.electLeader(target, { unclean: true }).catch((caught) => {
      const { message } = HighwaterError.from(caught);
      this.journal.tell(['event', 'The unclean election is refused.', message]);
    });
  }

  #connect(name: string): Promise<Client> {
    const { time, random } = this.#world;
    const clock = time.clockFor(name);
    const { connector } = this.#rpc.host(name, clock);
    const brokers = nodesOf(this.#scenario).brokers.map((id) => `${hostName(id)}:9092`);
    return openClient({ clock, random: random.fork(name), connector }, { brokers, logger: false });
  }
}

/** A node is sidelined after a few faults in a row, which in a lab would only be puzzling. */
function nodeSettings(id: number, controllers: readonly number[]): ReadonlyMap<string, string> {
  return new Map([
    ['roles', controllers.includes(id) ? 'controller' : 'broker'],
    ['quorum', controllers.map((voter) => `${voter}@${hostName(voter)}:9093`).join(',')],
    ['auto-degrade', 'off'],
  ]);
}

function topicConfig({ minIsr, flush, maxLagMs }: Partial<LabSettings>): TopicConfig {
  return {
    ...(minIsr !== undefined && { 'min.insync.replicas': minIsr }),
    ...(flush !== undefined && { flush }),
    ...(maxLagMs !== undefined && { 'replica.lag.time.max.ms': maxLagMs }),
  };
}

/** Such as "The link from node 1 to node 2 is". */
function describeLinks({ from, to, isOneWay }: Links): string {
  const nodes = to.filter((party) => typeof party === 'number');
  const names = to.filter((party) => typeof party === 'string').map(nameOfParty);
  const one = nameOfParty(from);
  const others = formatList(nodes.length === 0 ? names : [formatNodes(nodes), ...names]);
  const ends = isOneWay ? `from ${one} to ${others}` : `between ${one} and ${others}`;
  return to.length === 1 ? `The link ${ends} is` : `The links ${ends} are`;
}
