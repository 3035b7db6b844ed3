/** What a replica says to the controller is said again until it is answered, or no longer true. */
import { expect, it, onTestFinished } from 'vitest';
import { ControllerLinks } from '../../../broker/cluster/controller-links.ts';
import { ControllerChannel } from '../../../broker/replication/controller-channel.ts';
import type { Input } from '../../../broker/replication/core/inputs.ts';
import type {
  PartitionProposal,
  ProposalAnswer,
} from '../../../proto/generated/highwater/peer/v1/control.ts';
import { controlHandler, controlMethods } from '../../../proto/link/control-methods.ts';
import { acceptRequests } from '../../../proto/link/requests.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch } from '../../../proto/model/offset.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { noPeers } from '../../support/no-peers.ts';
import { committed, nodes } from './core/builders.ts';
import { loneReplica } from './lone-replica.ts';
import { openFollowers, report } from './one-leader.ts';

/** How an answer differs from one that accepts; `throws`: the call fails. */
type Reply = Partial<ProposalAnswer> | 'throws';

/** Node 1 leads with node 2 in sync; the controller gives these replies, and then accepts. */
async function leaderThatHears(replies: Reply[]) {
  const world = createMemoryWorld();
  const [own, controller] = [await world.node(1), await world.node(9)];
  const link = { clock: world.time.clock, logger: silentLogger };
  const heard: PartitionProposal[] = [];
  const alter = controlHandler(controlMethods.alterPartitions, ({ partitions }) => {
    const reply = replies[heard.length];
    heard.push(...partitions);
    if (reply === 'throws') return Promise.reject(new HighwaterError('SHUTTING_DOWN', 'it stops'));
    const accepted = { code: '', isr: nodes(1, 2, 3), semiSyncMembers: [] };
    return Promise.resolve({
      partitions: partitions.map((one) => ({ ...one, ...accepted, ...reply })),
    });
  });
  acceptRequests(controller.endpoint, 'control', () => ({ calls: new Map([alter]) }), link);
  const links = new ControllerLinks({
    ...link,
    endpoint: own.endpoint,
    controllers: [controller.address],
    onDown() {},
  });
  const known = { isActive: true };
  const channel = new ControllerChannel({
    ...{ nodeId: nodeId(1), links, clock: link.clock },
    activeController: () => (known.isActive ? nodeId(9) : undefined),
    brokerEpoch: () => brokerEpoch(1),
  });
  onTestFinished(() => {
    channel.close();
    links.close();
    return world.close();
  });
  const { driver, world: disk } = await loneReplica(1, noPeers, {}, channel);
  driver.step(committed(1, { isr: nodes(1, 2) }));
  await disk.settle();
  openFollowers(driver);
  report(driver, 2, 0);
  const setActive = (isActive: boolean): void => {
    known.isActive = isActive;
    channel.activeChanged();
  };
  return { driver, heard, setActive, aSecond: () => world.time.advance(1_000) };
}

const failure: Input = { kind: 'log-failed' };
const handOver: Input = { kind: 'hand-over', successor: nodeId(2), deadlineMs: 60_000 };
const noAnswers: Reply[] = [
  'throws',
  { code: 'NOT_CONTROLLER' },
  { code: 'OUTCOME_UNKNOWN' },
  { partition: partitionNumber(7) },
];

it.each([
  ['a resignation', failure, { resigns: true }],
  ['a hand-over', handOver, { handedOverTo: 2 }],
])('%s is told until a controller has answered it', async (_what, input, words) => {
  const { driver, heard, setActive, aSecond } = await leaderThatHears(noAnswers);
  setActive(false);
  driver.step(input);
  await aSecond();
  setActive(true);
  await aSecond();
  expect(heard).toMatchObject([...noAnswers, 'accepted'].map(() => words));
});

it.each([
  [
    'a resignation',
    'another leads',
    failure,
    committed(2, { leader: nodeId(2), leaderEpoch: leaderEpoch(2) }),
  ],
  ['a hand-over', 'it appends again', handOver, { kind: 'hand-over-cancelled' } as const],
])('%s is not told any more once %s', async (_what, _when, input, outcome) => {
  const { driver, heard, setActive, aSecond } = await leaderThatHears([]);
  setActive(false);
  driver.step(input);
  await aSecond();
  driver.step(outcome);
  await aSecond();
  setActive(true);
  await aSecond();
  expect(heard).toEqual([]);
});

it.each(noAnswers)('a proposal that meets %j may yet be committed', async (reply) => {
  const { driver, aSecond } = await leaderThatHears([reply]);
  report(driver, 3, 0);
  await aSecond();
  expect(driver.state.role).toMatchObject({
    pending: { outcome: 'unknown', maximalIsr: [1, 2, 3] },
  });
});

it('one that no controller could hear is made again only once there is one', async () => {
  const { driver, setActive, aSecond } = await leaderThatHears([]);
  setActive(false);
  report(driver, 3, 0);
  await aSecond();
  expect(driver.state.role).toMatchObject({ pending: { outcome: 'asked' } });
  setActive(true);
  expect(driver.state.role).toMatchObject({ pending: { outcome: 'unknown' } });
});

it('one that is refused will not be committed', async () => {
  const { driver, aSecond } = await leaderThatHears([{ code: 'INELIGIBLE_REPLICA' }]);
  report(driver, 3, 0);
  await aSecond();
  expect(driver.state.role).toMatchObject({ pending: undefined, committed: { isr: [1, 2] } });
});
