/**
 * Parses and replays transcripts. Each line is one action, followed by `->` and its exact expected
 * output, if it has any. Nodes are numbers, and `c` is the controller.
 *
 *   cluster replicas=3 min=2 k=2   the first line: replication factor, min ISR and semi-sync k
 *   guards MUTANT...               each of these mutants must change the results
 *   produce|retry N ACKS NAME      send or resend a record to N
 *   run NODES                      let only these nodes communicate, until nothing changes
 *   copy A B                       replicate one record from A to B
 *   flush N | persist N            make N's log, or its verified epoch, durable
 *   deliver|drop KIND FROM TO      deliver or drop the oldest such message
 *   close A B                      break the link between A and B
 *   metadata N                     apply all committed metadata on N
 *   election [N] | decide          open an election, preferring N; try to decide it
 *   replace                        fail over to another controller
 *   ask N                          make N repeat its election report
 *   fence N                        remove N from the ISR
 *   timer N MS                     advance time on N
 *   crash N [KEPT]                 kill N, keeping that many unflushed records
 *   lose N | restart N             replace N's disk with an empty one; start N again
 *   transfer N M                   ask N to transfer leadership to M
 *   show N | show c                print the state; `?` marks an unflushed record
 */
import { type Acks, acksLevels } from '../../../../proto/model/acks.ts';
import { type NodeId, nodeId } from '../../../../proto/model/ids.ts';
import { checkWorld } from './checks.ts';
import { deliver, type Endpoint, endpointsOf, markRefilled, settle } from './network.ts';
import { decide, fence, openElection, replaceController } from './test-controller.ts';
import {
  applyMetadata,
  brokerOf,
  closeStreams,
  copy,
  crash,
  createWorld,
  feed,
  flush,
  loseStorage,
  persist,
  produce,
  restart,
  retry,
} from './world.ts';
import type { World, WorldOptions } from './world-state.ts';

export interface Transcript {
  readonly options: WorldOptions;
  readonly guards: readonly string[];
  readonly lines: readonly { readonly action: string; readonly expected: string }[];
}

export function parseTranscript(text: string): Transcript {
  const lines = text
    .split('\n')
    .map((line) => line.replace(/#.*/, '').trim())
    .filter((line) => line !== '')
    .map((line) => {
      const [action = '', expected = ''] = line.split('->').map((part) => part.trim());
      return { action, expected };
    });
  const settings = new Map<string, string>();
  for (const word of lines[0]?.action.split(/\s+/) ?? []) {
    const [name = '', value = ''] = word.split('=');
    settings.set(name, value);
  }
  const number = (name: string) => Number(settings.get(name) ?? '0');
  const options: WorldOptions = {
    replicas: number('replicas'),
    minInsyncReplicas: number('min'),
    semiSyncReplicas: number('k'),
    semiSyncOnTimeout: settings.get('on-timeout') === 'degrade' ? 'degrade' : 'fail',
  };
  const guards = lines.filter(({ action }) => action.startsWith('guards '));
  return {
    options,
    guards: guards.flatMap(({ action }) => action.split(/\s+/).slice(1)),
    lines: lines.slice(1).filter((line) => !guards.includes(line)),
  };
}

/** Replays the transcript and returns the output of each line. */
export function replay(transcript: Transcript): string[] {
  const world = createWorld(transcript.options);
  const names: string[] = [''];
  const printed = new Set<number>();
  return transcript.lines.map(({ action }) => {
    const output = act(world, action.split(/\s+/), names);
    checkWorld(world);
    const completed = [...world.requests.entries()].filter(
      ([index, { response }]) => response !== '' && !printed.has(index),
    );
    for (const [index] of completed) printed.add(index);
    const replies = completed.map(([, { id, response }]) => `${names[id]} ${response}`);
    return [...(output === '' ? [] : [output]), ...replies].join(', ');
  });
}

function act(world: World, words: readonly string[], names: string[]): string {
  const [command = '', first = '', second = '', third = ''] = words;
  const { controller } = world;
  switch (command) {
    case 'produce': {
      names[produce(world, node(first), level(second))] = third;
      return '';
    }
    case 'retry':
      retry(world, node(first), names.indexOf(third), level(second));
      return '';
    case 'run':
      settle(world, words.slice(1).map(endpoint));
      return '';
    case 'deliver':
    case 'drop':
      return routeMessage(world, words);
    case 'election':
      openElection(controller, first === '' ? undefined : node(first));
      return '';
    case 'replace':
      replaceController(controller);
      return '';
    case 'decide':
      return decideAndDescribe(world);
    case 'fence':
      fence(controller, node(first));
      return '';
    case 'show':
      return first === 'c' ? showController(world) : showNode(world, node(first), names);
    default:
      actOnNode(world, words);
      return '';
  }
}

function actOnNode(world: World, [command = '', first = '', second = '']: readonly string[]): void {
  const at = node(first);
  switch (command) {
    case 'copy':
      copy(world, at, node(second));
      return;
    case 'flush':
      return flush(world, at);
    case 'persist':
      return persist(world, at);
    case 'metadata':
      applyMetadata(world, at);
      return;
    case 'crash':
      return crash(world, at, Number(second));
    case 'lose':
      return loseStorage(world, at);
    case 'restart':
      return restart(world, at);
    case 'close':
      closeStreams(world, brokerOf(world, at), node(second));
      return closeStreams(world, brokerOf(world, node(second)), at);
    case 'ask': {
      const epoch = brokerOf(world, at).core.metadata?.leaderEpoch;
      if (epoch !== undefined)
        feed(world, at, { kind: 'repeat-election-report', leaderEpoch: epoch });
      return;
    }
    case 'timer': {
      const ableToServeMs = Number(second);
      world.nowMs += ableToServeMs;
      return feed(world, at, { kind: 'timer', nowMs: world.nowMs, ableToServeMs });
    }
    case 'transfer':
      return feed(world, at, { kind: 'transfer', successor: node(second), deadlineMs: Infinity });
    default:
      throw new Error(`no such action: ${command}`);
  }
}

function routeMessage(
  world: World,
  [command, kind, from = '', to = '']: readonly string[],
): string {
  const index = world.messages.findIndex((message) => {
    const [sender, receiver] = endpointsOf(message);
    const name = 'response' in message ? 'proposal-resolved' : message.effect.kind;
    return name === kind && sender === endpoint(from) && receiver === endpoint(to);
  });
  if (index < 0) return 'no such message';
  if (command === 'drop') world.messages.splice(index, 1);
  else deliver(world, index);
  return '';
}

function decideAndDescribe(world: World): string {
  const verdict = decide(world.controller);
  markRefilled(world);
  if (verdict === undefined) return 'no open election';
  if (verdict.kind === 'elected') return `leader ${verdict.leader} isr ${verdict.isr.join()}`;
  return `${verdict.kind} for ${verdict.waitingFor.join()}`;
}

function showController({ controller }: World): string {
  const { leader, leaderEpoch, isr, elr, semiSyncMembers } = controller;
  const list = (nodes: readonly NodeId[]) => (nodes.length === 0 ? 'none' : nodes.join());
  const sets = `isr ${list(isr)} elr ${list(elr)} semi ${list(semiSyncMembers)}`;
  return `leader ${leader ?? 'none'} epoch ${leaderEpoch} ${sets}`;
}

function showNode(world: World, at: NodeId, names: readonly string[]): string {
  const { isUp, core, records, storedEnd } = brokerOf(world, at);
  const role = isUp ? core.role.kind : 'down';
  const log = records.map(({ id }, index) => `${names[id]}${index < storedEnd ? '' : '?'}`);
  const verified = `verified ${core.verifiedEpoch}`;
  return `${role} log ${log.join(' ')} watermark ${core.highWatermark} ${verified}`;
}

function node(word: string): NodeId {
  return nodeId(Number(word));
}

function endpoint(word: string): Endpoint {
  return word === 'c' ? 'c' : node(word);
}

function level(word: string): Acks {
  const found = acksLevels.find((acks) => acks === word);
  if (found === undefined) throw new Error(`no such level: ${word}`);
  return found;
}
