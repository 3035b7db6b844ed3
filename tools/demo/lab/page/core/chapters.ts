/** The chapters of the course. Each uses only the terms that it or an earlier one has introduced. */

import { formatDuration, plural } from '../../../../console/web/core/format.ts';
import type { TimedAction } from '../../messages.ts';
import { type Chapter, script } from './course.ts';
import { Evidence } from './evidence.ts';

const send = (...times: number[]): TimedAction[] => times.map((atMs) => ({ kind: 'send', atMs }));

const oneLog: Chapter = {
  name: 'log',
  title: 'One log',
  introduction: [
    'A *producer* is a program that writes *records*, such as the orders of a shop. It sends them to a server, the *broker* on node 1, which adds each to the end of a list: the *log*.',
    'A record’s position in the log is its *offset*. The broker answers with an *acknowledgement*, the ✓, and passes the record on to a *consumer*, a program that reads.',
    'This log is called `orders/0`: it is the first *partition* of the orders.',
  ],
  script: script(send(200, 500, 800, 1_200), { minIsr: 1 }, 1),
  askAtMs: 1_000,
  question: 'The consumer has read A, B and C. At which offset will record D be stored?',
  answers: ['At 0, because reading has emptied the log.', 'At 3, behind the others.'],
  endMs: 1_500,
  result(facts) {
    const logEnd = new Evidence(facts).all('replica').at(-1)?.logEnd ?? 0;
    return {
      answer: logEnd > 1 ? 1 : 0,
      explanation: [
        `D is at offset ${logEnd - 1}, and the log holds all ${logEnd} records: it *ends at* ${logEnd}. Reading removes nothing, so any number of consumers can read the same records in the same order.`,
        'But there is only one copy. While node 1 is down nobody can write or read, and if its disk breaks, the records are gone.',
      ],
    };
  },
};

const followers: Chapter = {
  name: 'followers',
  title: 'Followers',
  introduction: [
    'Now three brokers each keep a copy of the log, a *replica*. One is the *leader*, marked ★: it takes all writes and decides their order. The two *followers* copy its log, and tell it how far they have got.',
    'Watch record A reach all three. Then the link to node 3 becomes slow.',
  ],
  reveals: 'followers',
  script: script([
    ...send(200),
    { kind: 'delay', from: 1, to: [3], delayMs: 200, atMs: 500 },
    ...send(1_000),
  ]),
  askAtMs: 800,
  question: 'When will the consumer get record B?',
  answers: [
    'As soon as the leader has it.',
    'As soon as one follower has it.',
    'Only once the slow follower has it too.',
  ],
  endMs: 1_800,
  result(facts) {
    const run = new Evidence(facts);
    const readMs = run.delayMs(2, 'read');
    const [, near = 0, far = 0] = [1, 2, 3].map((node) => run.storedMs(node, 2) - 1_000);
    return {
      answer: [near, far].filter((storedMs) => storedMs <= readMs).length,
      explanation: [
        `Node 2 had B after ${formatDuration(near)}, and node 3 after ${formatDuration(far)}. The consumer got it after ${formatDuration(readMs)}, when the leader had heard from both.`,
        'The line in each log is the *high watermark*: the replicas all have what lies to its left. Consumers read only up to there, so they never see a record that could vanish with the leader.',
      ],
    };
  },
};

const acksLevels: Chapter = {
  name: 'acks',
  title: 'The three acks levels',
  introduction: [
    'The producer chooses how many copies an acknowledgement stands for. At `acks=leader` that is the leader’s own, at `acks=semi-sync` a majority, here two of three, and at `acks=all` all three.',
    'Node 3 is now on another continent, 30 ms away. Record A is sent at `acks=leader`. B will follow at `semi-sync`, and C at `all`.',
  ],
  reveals: 'acks',
  script: script(
    [
      ...send(200),
      { kind: 'configure', settings: { acks: 'semi-sync' }, atMs: 800 },
      ...send(1_000),
      { kind: 'configure', settings: { acks: 'all' }, atMs: 1_400 },
      ...send(1_600),
    ],
    { acks: 'leader', network: 'remote-replica' },
  ),
  askAtMs: 600,
  question: 'Whose acknowledgement will have to wait for the distant node?',
  answers: ['Neither B’s nor C’s.', 'Only that of C, at acks=all.', 'Both B’s and C’s.'],
  endMs: 2_000,
  result(facts) {
    const run = new Evidence(facts);
    const [leader = 0, semiSync = 0, all = 0] = [1, 2, 3].map((count) =>
      run.delayMs(count, 'acknowledged'),
    );
    return {
      answer: [semiSync, all].filter((ms) => ms >= 60).length,
      explanation: [
        `A was acknowledged after ${formatDuration(leader)}, and B after ${formatDuration(semiSync)}, because nodes 1 and 2 were enough. C took ${formatDuration(all)}: to node 3 and back.`,
        'More copies cost time, and buy safety. A record at `acks=leader` can be lost with a single machine, as you will see. The other two levels survive that.',
      ],
    };
  },
};

const staleReads: Chapter = {
  name: 'reads',
  title: 'Reading from a follower',
  introduction: [
    'A consumer can read from a follower, which may be nearer or less busy than the leader. This one reads from node 3, whose link to the leader is slow.',
    'Ann writes record B at `acks=all`, and it is acknowledged. She then reloads her page, which reads the log at the *consistency* `any`: the replica answers at once, without asking the leader.',
  ],
  script: script(
    [
      ...send(200),
      { kind: 'delay', from: 1, to: [3], delayMs: 300, atMs: 400 },
      ...send(500),
      { kind: 'read', atMs: 1_150 },
      { kind: 'configure', settings: { consistency: 'session' }, atMs: 1_200 },
      { kind: 'read', atMs: 1_200 },
    ],
    { readFrom: 3, consistency: 'any' },
  ),
  askAtMs: 1_120,
  question: 'All three replicas have B. Does Ann see it?',
  answers: ['Yes, because it was acknowledged.', 'No, she gets only A.'],
  endMs: 1_600,
  result(facts) {
    const [atAny, atSession] = new Evidence(facts).all('read');
    return {
      answer: atAny?.missed.includes('B') ? 1 : 0,
      explanation: [
        `The read returned only ${atAny?.names.join(' and ')}: a *stale read*. Node 3 had B, but the news that the others had it too was still on the slow link, so its own high watermark hid B. To Ann, her write seemed to be gone.`,
        `The second read was at the consistency \`session\`, which promises that you *read your writes*. It told node 3 which record Ann had written last, waited for ${formatDuration(atSession?.tookMs ?? Number.NaN)}, and returned ${atSession?.names.join(' and ')}.`,
      ],
    };
  },
};

const isrShrinks: Chapter = {
  name: 'isr',
  title: 'The ISR shrinks',
  introduction: [
    'If `acks=all` waited for every replica for ever, one broken follower would stop all writes. So the leader waits only for the *in-sync replicas*, or *ISR*: itself, and the followers that keep up.',
    'The list of them is kept by the *controllers*, three more nodes, which store no records. Record A finds all three replicas in the ISR. Then the link to node 3 is cut.',
  ],
  reveals: 'isr',
  script: script([
    ...send(200),
    { kind: 'cut', from: 1, to: [3], atMs: 500 },
    ...send(1_000, 2_400),
  ]),
  askAtMs: 800,
  question: 'Record B is sent at acks=all, and cannot reach node 3. What happens?',
  answers: [
    'It is acknowledged at once, without node 3.',
    'It waits until node 3 is removed from the ISR.',
    'It waits until the link is repaired.',
  ],
  endMs: 2_700,
  result(facts) {
    const run = new Evidence(facts);
    const [stalledMs = 0, nextMs = 0] = [2, 3].map((count) => run.delayMs(count, 'acknowledged'));
    const isr = run.all('partition').findLast(({ atMs }) => atMs <= 1_000 + stalledMs)?.isr ?? [];
    return {
      answer: stalledMs < 100 ? 0 : isr.includes(3) ? 2 : 1,
      explanation: [
        `B waited for ${formatDuration(stalledMs)}. That is the *lag limit*: the leader cannot tell a slow follower from a lost one, so it waits that long. Then it asked the controllers to shrink the ISR to nodes ${isr.join(' and ')}, and those had B.`,
        `C no longer waited for node 3, and took ${formatDuration(nextMs)}. The price is that B and C have only ${isr.length} copies. Node 3 may rejoin the ISR once it has caught up: take over, and heal the links.`,
      ],
    };
  },
};

const minIsr: Chapter = {
  name: 'min-isr',
  title: 'Too few replicas',
  introduction: [
    'The ISR can shrink until only the leader is left. Then “all” would mean one copy. So a partition has a *min ISR*, here 2: the fewest copies that its owner accepts for `acks=all`.',
    'Both followers crash. A broker that has died is *fenced*: the controllers remove it from the ISR at once. Node 2 will be started again two seconds later.',
  ],
  script: script([
    ...send(200),
    { kind: 'crash', node: 3, atMs: 500 },
    { kind: 'crash', node: 2, atMs: 700 },
    ...send(2_500),
    { kind: 'restart', node: 2, atMs: 2_700 },
  ]),
  askAtMs: 1_000,
  question: 'Before that, record B is sent at acks=all. What does the leader do?',
  answers: ['It acknowledges B, since the whole ISR has it.', 'It refuses B.'],
  endMs: 3_400,
  result(facts) {
    const run = new Evidence(facts);
    const refusals = run.all('message').filter(({ type }) => type === 'refusal').length;
    return {
      answer: refusals > 0 ? 1 : 0,
      explanation: [
        `The leader refused B ${plural(refusals, 'time')}, and the producer kept trying. Then node 2 was back in the ISR, and after ${formatDuration(run.delayMs(2, 'acknowledged'))} B was acknowledged with two copies.`,
        'The cluster would rather be unavailable than make a promise that one broken disk could break.',
        'While it was away, node 2 was *eligible*: out of the ISR, but still allowed to become leader. While the ISR is too small, the high watermark does not move, so node 2 still had everything up to it.',
      ],
    };
  },
};

const failover: Chapter = {
  name: 'failover',
  title: 'Failover',
  introduction: [
    'When the leader dies, the controllers elect another. That is a *failover*, and it starts a new *epoch*: a numbered term of office, which has its own colour in the logs.',
    'The link to node 2 is cut, and record B is acknowledged at `acks=semi-sync`, on nodes 1 and 3. Node 2 is still in the ISR. Now node 1 will crash.',
  ],
  reveals: 'epochs',
  script: script(
    [
      ...send(200),
      { kind: 'cut', from: 1, to: [2], atMs: 500 },
      ...send(600),
      { kind: 'crash', node: 1, atMs: 1_000 },
      ...send(1_500),
    ],
    { acks: 'semi-sync' },
  ),
  askAtMs: 800,
  question: 'Which node will lead?',
  answers: ['Node 2, which is next in line.', 'Node 3.', 'None, until node 1 is back.'],
  endMs: 1_900,
  result(facts) {
    const run = new Evidence(facts);
    const [election] = run.all('election');
    if (election === undefined) return { answer: 2, explanation: ['No leader was elected.'] };
    const { acknowledged, lost } = run.totalsAt();
    return {
      answer: election.leader - 2,
      explanation: [
        `The controller asked each replica how far its log reached, and chose node ${election.leader} after ${formatDuration(election.atMs - 1_000)}. ${election.explanation}`,
        `Node 2 then copied B from it, and the producer found the new leader by itself. Of ${plural(acknowledged, 'acknowledged record')}, ${lost || 'none'} ${lost > 1 ? 'were' : 'was'} lost.`,
      ],
    };
  },
};

const splitBrain: Chapter = {
  name: 'split-brain',
  title: 'Split brain',
  introduction: [
    'This time node 1 does not crash. It is cut off from the other nodes, together with the producer, and acknowledges record B at `acks=leader`.',
    'Its *heartbeats*, the messages that say it is alive, no longer reach the controllers, so they elect a leader that lacks B. Nobody can tell node 1. Two nodes then believe that they lead: a *split brain*.',
  ],
  script: script(
    [
      ...send(200),
      { kind: 'cut', from: 1, to: [2, 3, 4, 5, 6], atMs: 500 },
      { kind: 'cut', from: 'producer', to: [2, 3], atMs: 500 },
      ...send(700, 2_700),
      { kind: 'heal-all', atMs: 2_900 },
    ],
    { acks: 'leader' },
  ),
  askAtMs: 2_500,
  question: 'The producer sends record C to node 1. Is it acknowledged, and lost like B?',
  answers: ['Yes, because node 1 believes that it leads.', 'No, node 1 refuses it.'],
  endMs: 4_000,
  result(facts) {
    const run = new Evidence(facts);
    const isRefused = run.all('message').some(({ type, from }) => type === 'refusal' && from === 1);
    const leaseEndMs = run.all('narration').find(({ text }) => text.includes('lease ends'))?.atMs;
    const [[election], [truncation]] = [run.all('election'), run.all('truncation')];
    const marginMs = (election?.atMs ?? Number.NaN) - (leaseEndMs ?? Number.NaN);
    return {
      answer: isRefused ? 1 : 0,
      explanation: [
        `A leader may acknowledge alone only while it has a *lease*, which each answered heartbeat renews. That of node 1 ran out ${formatDuration(marginMs)} before node ${election?.leader} was elected, so they never both took writes.`,
        `Once the links were repaired, node 1 heard of the later epoch. It stepped down and *truncated* its log at offset ${truncation?.from}, which removed B. The new leader put C in that place.`,
        `So ${plural(run.totalsAt().lost, 'acknowledged record')} is lost: the price of \`acks=leader\`. The consumer never saw it. At \`semi-sync\` or \`all\`, node 1 could not have acknowledged B alone.`,
      ],
    };
  },
};

const lostDisks: Chapter = {
  name: 'lost-disks',
  title: 'Lost disks',
  introduction: [
    'A node that crashes comes back with its disk. One whose disk has broken comes back empty.',
    'Records A, B and C are acknowledged at `acks=all`. Then all three brokers will lose power. Nodes 1 and 2 return first, with new disks, and node 3 three seconds later, with its old one.',
  ],
  script: script([
    ...send(200, 400, 600),
    { kind: 'cut-power', node: 3, atMs: 1_000 },
    ...[1, 2].map((node) => ({ kind: 'wipe', node, atMs: 1_000 }) as const),
    ...[1, 2].map((node) => ({ kind: 'restart', node, atMs: 1_200 }) as const),
    { kind: 'restart', node: 3, atMs: 4_200 },
  ]),
  askAtMs: 800,
  question: 'Nodes 1 and 2 are a majority, and both logs are empty. What happens?',
  answers: ['One of them leads, and the records are lost.', 'Nobody leads until node 3 is back.'],
  endMs: 4_800,
  result(facts) {
    const run = new Evidence(facts);
    const [election] = run.all('election');
    const { acknowledged, lost } = run.totalsAt();
    return {
      answer: lost === 0 && (election?.atMs ?? 0) > 4_200 ? 1 : 0,
      explanation: [
        `As nodes 1 and 2 started, the controllers fenced their old processes, and learned that their disks were new. From then on neither was eligible, because a replica with a better log could still return. Node ${election?.leader} was elected after ${formatDuration((election?.atMs ?? Number.NaN) - 1_000)}, and both copied ${plural(acknowledged - lost, 'record')} from it.`,
        'A record survives while one replica has it. Had node 3 never returned, the partition would have waited for a person to accept the loss.',
      ],
    };
  },
};

export const chapters: readonly Chapter[] = [
  oneLog,
  followers,
  acksLevels,
  staleReads,
  isrShrinks,
  minIsr,
  failover,
  splitBrain,
  lostDisks,
];
