/** The challenges that end the course. Each is judged by what happened, however the reader brought it about. */
import { latestAt } from '../../../../console/web/core/moments.ts';
import { type Challenge, script } from './course.ts';
import { Evidence } from './evidence.ts';

const shrinkTheIsr: Challenge = {
  name: 'shrink',
  title: 'Shrink the ISR',
  task: 'Get a follower removed from the ISR for lagging, and then back in. It must stay alive, and node 1 must keep leading.',
  hints: [
    'A follower lags only if there is something that it lacks. Start a stream of records.',
    'Cut or delay the link between the leader and a follower. Leave its links to the controllers alone, or it is fenced.',
  ],
  steps: [
    'Set [Stream] to [1 a second].',
    'Select [Node 1]. Set [Act on] to [its link to node 3]. Press [Cut].',
    'Wait for the event “The ISR shrinks”.',
    'Press [Heal].',
  ],
  script: script([]),
  judge(facts) {
    const run = new Evidence(facts);
    const states = run.all('partition').filter(({ leaderEpoch }) => leaderEpoch === 1);
    const requests = run
      .all('message')
      .filter(({ from, label }) => from === 1 && label.startsWith('ISR'));
    // Only the leader removes a follower for lagging. A fenced one is removed without its request.
    const shrunk = states.find(
      ({ isr, atMs }) =>
        isr.length < 3 &&
        requests.some(
          (asked) =>
            asked.atMs < atMs && asked.label === `ISR ${isr.toSorted((a, b) => a - b).join(',')}?`,
        ),
    );
    const isBack = states.some(
      ({ isr, atMs }) => isr.length === 3 && atMs > (shrunk?.atMs ?? Infinity),
    );
    return [
      { text: 'The leader has a lagging follower removed.', isMet: shrunk !== undefined },
      { text: 'The ISR is complete again, without an election.', isMet: isBack },
    ];
  },
};

const readYourWrite: Challenge = {
  name: 'stale-read',
  title: 'Miss your own write',
  task: 'Write a record, and then read the log without seeing it. Then read from the same follower so that this cannot happen.',
  hints: [
    'Select the consumer to choose its replica and its consistency, and to read the log.',
    'A follower that is cut off from the leader still answers consumers.',
    'At `session`, the read waits until that follower has the record. So heal its link.',
  ],
  steps: [
    'Select [Node 1]. Set [Act on] to [its link to node 3]. Press [Cut].',
    'Press [Send a record]. Wait for the event “Record A is acknowledged”.',
    'Select [Consumer]. Set [Read from] to [node 3]. Set [Consistency] to [any].',
    'Press [Read the log]. Wait for the event “It is stale”.',
    'Set [Consistency] to [session]. Press [Read the log].',
    'Wait for the event “The read waits”. Press [Heal all links].',
  ],
  script: script([]),
  judge(facts) {
    const reads = new Evidence(facts).all('read');
    const stale = reads.find(({ missed }) => missed.length > 0);
    const isRepaired = reads.some(
      ({ readFrom, consistency, names }) =>
        readFrom === stale?.readFrom &&
        consistency === 'session' &&
        stale.missed.every((name) => names.includes(name)),
    );
    return [
      { text: 'A read misses an acknowledged record.', isMet: stale !== undefined },
      { text: 'A read at consistency “session” gets it from the same replica.', isMet: isRepaired },
    ];
  },
};

const loseARecord: Challenge = {
  name: 'lose',
  title: 'Lose an acknowledged record',
  task: 'Lose a record that was acknowledged at `acks=leader`. Then switch to `acks=all`, and try the same on the new leader.',
  hints: [
    'The leader must acknowledge a record that no follower gets, and then be replaced.',
    'A leader that is cut off is replaced within two seconds, so pause while you act.',
  ],
  steps: [
    'Press [Pause]. Select [Node 1]. Press [Isolate]. Press [Send a record]. Press [Play].',
    'Wait for the event “Record A is lost”.',
    'Press [Heal all links]. Wait for the event “The ISR grows”.',
    'Press [Pause]. Set [Acks] to [all].',
    'Select the new leader, which has the ★. Press [Isolate]. Press [Send a record]. Press [Play].',
    'Wait for the event “elected for epoch 3”. Press [Heal all links].',
  ],
  script: script([], { acks: 'leader' }),
  judge(facts) {
    const run = new Evidence(facts);
    const lost = run.all('audit').flatMap((audit) => audit.lost);
    // Records that were sent one by one may be sent again together.
    const writes = run
      .writes()
      .filter(({ acks }) => acks === 'all')
      .flatMap(({ records = [], to, atMs }) => records.map(({ name }) => ({ name, to, atMs })));
    const firstLeaders = new Map(writes.toReversed().map(({ name, to }) => [name, to]));
    const resent = writes.find(({ name, to }) => firstLeaders.get(name) !== to);
    const hasSurvived =
      resent !== undefined &&
      run.totalsAt().acknowledged > run.totalsAt(resent.atMs).acknowledged &&
      lost.every(({ acks }) => acks !== 'all');
    return [
      {
        text: 'A record that was acknowledged at acks=leader is lost.',
        isMet: lost.some(({ acks }) => acks === 'leader'),
      },
      { text: 'A record at acks=all outlives the leader that it was sent to.', isMet: hasSurvived },
    ];
  },
};

const twoLeaders: Challenge = {
  name: 'two-leaders',
  title: 'Make two leaders',
  task: 'Make two running brokers both believe that they lead. Then make the old one discard a record.',
  hints: [
    'The old leader must not hear about the election. Pause, and isolate it.',
    'Send it a record before you play, so that nobody else can get that record. If it has already been replaced, drag the timeline back.',
  ],
  steps: [
    'Press [Pause]. Select [Node 1]. Press [Isolate]. Press [Send a record]. Press [Play].',
    'Wait for the event “starts to lead”.',
    'Press [Heal all links].',
  ],
  script: script([]),
  judge(facts) {
    const run = new Evidence(facts);
    const splitMs = run.splitBrainMs();
    return [
      { text: 'Two nodes believe that they lead.', isMet: splitMs !== undefined },
      {
        text: 'Afterwards, a log is truncated.',
        isMet: run.all('truncation').some(({ atMs }) => atMs >= (splitMs ?? Infinity)),
      },
    ];
  },
};

const withoutControllers: Challenge = {
  name: 'no-controller',
  title: 'Write without a controller',
  task: 'Leave the cluster without an active controller, and get a record acknowledged all the same. Then see what a crash of the leader does.',
  hints: [
    'The controllers decide by majority, so stop at least two of the three.',
    'No record passes through a controller. Send one at `acks=all`.',
  ],
  steps: [
    'Select [Node 4]. Press [Crash]. Select [Node 5]. Press [Crash]. Select [Node 6]. Press [Crash].',
    'Press [Send a record]. Wait for the event “Record A is acknowledged”.',
    'Select [Node 1]. Press [Crash]. Nothing replaces it.',
    'Select [Node 4]. Press [Restart]. Select [Node 5]. Press [Restart].',
  ],
  script: script([]),
  judge(facts) {
    const run = new Evidence(facts);
    const [members, nodes, states] = [run.all('members'), run.all('node'), run.all('partition')];
    // A controller that is frozen does not know that it is no longer active.
    const isHeadless = (atMs: number): boolean =>
      latestAt(members, atMs)?.activeControllers.every(
        (id) =>
          nodes.findLast((fact) => fact.node === id && fact.atMs <= atMs)?.condition === 'frozen',
      ) === true;
    const crash = nodes.find(
      ({ node, condition, atMs }) =>
        ['killed', 'powered off', 'frozen'].includes(condition) &&
        node === latestAt(states, atMs)?.leader &&
        isHeadless(atMs),
    );
    return [
      {
        text: 'A record is acknowledged while no controller is active.',
        isMet: run.all('acknowledgements').some(({ atMs }) => isHeadless(atMs)),
      },
      { text: 'The leader fails while no controller is active.', isMet: crash !== undefined },
      {
        text: 'The controllers return, and a leader is elected.',
        isMet: run.all('election').some(({ atMs }) => atMs > (crash?.atMs ?? Infinity)),
      },
    ];
  },
};

export const challenges: readonly Challenge[] = [
  shrinkTheIsr,
  loseARecord,
  readYourWrite,
  twoLeaders,
  withoutControllers,
];
