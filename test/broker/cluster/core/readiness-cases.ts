/** Checks of the readiness rule, shared by its unit test and the mutation tests. */
import { deepStrictEqual, match, strictEqual } from 'node:assert';
import {
  BrokerVote,
  type ControllerProgress,
  missingControllerVote,
  StartupCatchUp,
} from '../../../../broker/cluster/core/readiness.ts';
import type { MetadataImage } from '../../../../proto/metadata/image.ts';
import { type PartitionState, record } from '../../../../proto/metadata/records.ts';
import { nodeId, storageId } from '../../../../proto/model/ids.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  topicWith,
  uuid,
} from '../../../proto/metadata/metadata-builders.ts';

const self = nodeId(3);
const voting = { startedEmpty: false, isVoter: true, hasCaughtUp: true, isDamaged: false };
const wiped = { ...voting, startedEmpty: true, isVoter: false, hasCaughtUp: false };

/** Node 3's reason after a series of voter sets. `3old` is its former storage, and `3learner` a learner. */
function reasonAfter(
  controller: ControllerProgress | undefined,
  sets: readonly string[],
  configuredVoters = nodes(1, 2, 3),
): string {
  const vote = new BrokerVote(
    { nodeId: self, storageId: storageId(uuid(3)), configuredVoters },
    controller,
  );
  for (const set of sets) vote.onVoters(set.split(' ').map(parseVoter));
  return vote.missing(controller)?.reason ?? 'ready';
}

function parseVoter(text: string) {
  const id = Number.parseInt(text, 10);
  const storage = storageId(uuid(text.endsWith('old') ? 99 : id));
  return {
    nodeId: nodeId(id),
    storageId: storage,
    host: 'host',
    port: 1,
    isLearner: text.endsWith('learner'),
  };
}

function withIsr(isr: readonly number[], change: Partial<PartitionState> = {}): MetadataImage {
  return after(clusterOf(1, 2, 3), topicWith(state([1, 2, 3], { isr: nodes(...isr), ...change })));
}

function withFullDisk(image: MetadataImage, isOnProbation: boolean): MetadataImage {
  const degradation = { cause: 'full-disk', isOnProbation, probationMs: 60_000 } as const;
  return after(image, record('brokerDegradationChanged', { nodeId: self, degradation }));
}

/** Whether node 3 is ready at each image, having started at the first. */
function readyAt(first: MetadataImage, ...later: readonly MetadataImage[]): boolean[] {
  const catchUp = new StartupCatchUp(self, first, () => true);
  return [first, ...later].map((image) => {
    catchUp.onImage(image);
    return catchUp.reasons().length === 0;
  });
}

export const readinessCases: Readonly<Record<string, () => void>> = {
  'a wiped voter is not ready, and names the repair'() {
    match(reasonAfter(wiped, ['1 2 3old']), /cluster replace 3/);
    match(missingControllerVote(self, wiped)?.reason ?? '', /cluster replace 3/);
  },
  'a wiped voter stays unready in the middle of its replacement, even across a restart'() {
    match(reasonAfter(wiped, ['1 2 3old', '1 2'], nodes(1)), /voters add 3/);
    match(reasonAfter(wiped, ['1 2 3old', '1 2 3learner']), /voters add 3/);
    match(reasonAfter(wiped, ['1 2']), /voters add 3/);
  },
  'a voter is ready only with a complete Raft log'() {
    match(reasonAfter({ ...voting, hasCaughtUp: false }, ['1 2 3']), /not caught up/);
    match(reasonAfter({ ...voting, isDamaged: true }, ['1 2 3']), /damaged/);
    strictEqual(reasonAfter(voting, ['1 2 3']), 'ready');
    strictEqual(missingControllerVote(self, voting), undefined);
  },
  'a voter without the controller role is not ready until it is removed'() {
    match(reasonAfter(undefined, ['1 2 3']), /voters remove 3/);
    strictEqual(reasonAfter(undefined, ['1 2 3', '1 2']), 'ready');
  },
  'a broker that is not meant to vote stays ready while other voters are replaced'() {
    strictEqual(reasonAfter(wiped, ['1 2'], nodes(1, 2, 4)), 'ready');
    strictEqual(reasonAfter(wiped, ['1 2 3old', '1 2 3old 4', '1 2 4', '1 4']), 'ready');
    strictEqual(reasonAfter(wiped, ['1 2 3old', '1 2 3', '1 2']), 'ready');
    strictEqual(reasonAfter({ ...wiped, startedEmpty: false }, ['1 2']), 'ready');
  },
  'a broker waits for a replica only until it first joins the ISR'() {
    deepStrictEqual(readyAt(withIsr([1, 2]), withIsr([1, 2, 3]), withIsr([1])), [
      false,
      true,
      true,
    ]);
  },
  'a broker does not wait for an offline partition or a reassignment'() {
    deepStrictEqual(readyAt(withIsr([], { leader: undefined, electionCause: 'leader-lost' })), [
      true,
    ]);
    deepStrictEqual(readyAt(withIsr([1, 2], { adding: [self] })), [true]);
  },
  'a broker whose disk is still full waits for its replicas'() {
    deepStrictEqual(readyAt(withFullDisk(withIsr([1, 2]), false)), [false]);
  },
  'a degraded broker waits for a replica that is still refilling'() {
    const catchUp = new StartupCatchUp(self, withFullDisk(withIsr([1, 2]), true), () => false);
    match(catchUp.reasons().join(), /catching up/);
  },
  'a broker on probation is ready, and stays so when another broker fails'() {
    const behind = withIsr([1, 2]);
    deepStrictEqual(readyAt(behind, withFullDisk(behind, true), withFullDisk(withIsr([1]), true)), [
      false,
      true,
      true,
    ]);
  },
};
