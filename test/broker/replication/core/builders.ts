/** Builders for tests of the replication core. Node 1 is always the replica under test. */

import type {
  Effect,
  OpenResponse,
  PartitionEvent,
} from '../../../../broker/replication/core/effects.ts';
import type {
  Input,
  Produce,
  ProposalOutcome,
} from '../../../../broker/replication/core/inputs.ts';
import type {
  PartitionMetadata,
  PartitionSettings,
} from '../../../../broker/replication/core/metadata.ts';
import type { ReplicaState } from '../../../../broker/replication/core/state.ts';
import {
  createPartition,
  type PartitionStart,
  step,
} from '../../../../broker/replication/core/state-machine.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import {
  brokerEpoch,
  leaderEpoch,
  offset,
  partitionEpoch,
} from '../../../../proto/model/offset.ts';

export const nodes = (...ids: number[]) => ids.map(nodeId);

/** Three replicas in sync, node 1 leads epoch 1; anything can be overridden. */
export function metadata(
  overrides: Partial<PartitionMetadata> = {},
  settings: Partial<PartitionSettings> = {},
): PartitionMetadata {
  return {
    leader: nodeId(1),
    leaderEpoch: leaderEpoch(1),
    partitionEpoch: partitionEpoch(1),
    replicas: nodes(1, 2, 3).map((node) => ({
      nodeId: node,
      brokerEpoch: brokerEpoch(node),
      isEligible: true,
    })),
    isr: nodes(1, 2, 3),
    elr: [],
    semiSyncMembers: [],
    semiSyncReplicas: 2,
    uncleanEpoch: undefined,
    settings: {
      minInsyncReplicas: 2,
      semiSyncReplicas: 2,
      semiSyncTimeoutMs: 1_000,
      semiSyncOnTimeout: 'fail',
      maxLagTimeMs: 5_000,
      ...settings,
    },
    ...overrides,
  };
}

/** A replica with `records` stored records of epoch 1, and no metadata yet. */
export function replica(records = 0, overrides: Partial<PartitionStart> = {}): ReplicaState {
  const history = records === 0 ? [] : [{ epoch: leaderEpoch(1), startOffset: offset(0) }];
  return createPartition({
    self: nodeId(1),
    brokerEpoch: brokerEpoch(1),
    logStartOffset: offset(0),
    logEndOffset: offset(records),
    epochs: history,
    highWatermark: offset(0),
    verifiedEpoch: leaderEpoch(0),
    isSuspect: false,
    forfeitedEpoch: undefined,
    isLeaseHeld: true,
    ...overrides,
  });
}

/** Applies one input and returns its effects. */
export function applyInput(state: ReplicaState, input: Input): Effect[] {
  const effects: Effect[] = [];
  step(state, input, effects);
  return effects;
}

/** Node 1 leads, has verified its epoch, and `followers` have started streams. */
export function leader(
  overrides: Partial<PartitionMetadata> = {},
  settings: Partial<PartitionSettings> = {},
  followers = [2, 3],
): ReplicaState {
  const state = replica();
  const fields = metadata(overrides, settings);
  applyInput(state, { kind: 'metadata', metadata: fields });
  applyInput(state, { kind: 'verified-epoch-persisted', epoch: fields.leaderEpoch });
  for (const follower of followers) open(state, follower);
  return state;
}

export function open(
  state: ReplicaState,
  follower: number,
  stream = 1,
  appliedEpoch = state.metadata?.partitionEpoch ?? partitionEpoch(0),
): Effect[] {
  return applyInput(state, {
    kind: 'follower-opened',
    partitionEpoch: appliedEpoch,
    follower: nodeId(follower),
    brokerEpoch: brokerEpoch(follower),
    stream,
    leaderEpoch: state.metadata?.leaderEpoch ?? leaderEpoch(0),
    lastEpoch: undefined,
    logEndOffset: offset(0),
  });
}

export function report(
  state: ReplicaState,
  follower: number,
  stored: number,
  stream = 1,
): Effect[] {
  return applyInput(state, {
    kind: 'follower-reported',
    follower: nodeId(follower),
    brokerEpoch: brokerEpoch(follower),
    stream,
    leaderEpoch: state.metadata?.leaderEpoch ?? leaderEpoch(0),
    logEndOffset: offset(stored),
    storedEnd: offset(stored),
    logStartOffset: state.log.logStartOffset,
  });
}

/** Closes the follower's first stream. */
export function close(state: ReplicaState, follower: number, nowMs = 0): Effect[] {
  const stream = { follower: nodeId(follower), brokerEpoch: brokerEpoch(follower), stream: 1 };
  return applyInput(state, { kind: 'follower-closed', ...stream, nowMs });
}

/** Delivers the controller's response to the latest proposal. */
export function respondToProposal(state: ReplicaState, response: ProposalOutcome): Effect[] {
  const proposal = state.role.kind === 'leader' ? state.role.proposals : 0;
  const epoch = state.metadata?.leaderEpoch ?? leaderEpoch(0);
  return applyInput(state, { kind: 'proposal-resolved', leaderEpoch: epoch, proposal, response });
}

/** A metadata input whose partition epoch is `change`. */
export function committed(
  change: number,
  overrides: Partial<PartitionMetadata> = {},
  settings: Partial<PartitionSettings> = {},
): Input {
  const fields = metadata({ partitionEpoch: partitionEpoch(change), ...overrides }, settings);
  return { kind: 'metadata', metadata: fields };
}

export function stored(state: ReplicaState, end: number): Effect[] {
  return applyInput(state, {
    kind: 'stored',
    storedEnd: offset(end),
    truncations: state.log.truncations,
  });
}

export function produce(state: ReplicaState, overrides: Partial<Produce> = {}): Effect[] {
  return applyInput(state, {
    kind: 'produce',
    token: 1,
    count: 1,
    acks: 'all',
    deadlineMs: 30_000,
    nowMs: 0,
    verdict: { kind: 'fresh' },
    expectedOffset: undefined,
    isDiskFull: false,
    ...overrides,
  });
}

export function fireTimer(state: ReplicaState, nowMs: number, ableToServeMs = nowMs): Effect[] {
  return applyInput(state, { kind: 'timer', nowMs, ableToServeMs });
}

/** The replies among some effects, as `token code outcome` or `token acked`. */
export function replies(effects: readonly Effect[]): string[] {
  return effects.flatMap((effect) => {
    if (effect.kind !== 'reply') return [];
    const { token, result } = effect;
    if (result.kind === 'failed') return [`${token} ${result.code} ${result.outcome}`];
    return [`${token} acked${result.receipt.isFallback ? ' fallback' : ''}`];
  });
}

export function events(effects: readonly Effect[]): PartitionEvent[] {
  return effectsOfKind(effects, 'event').map(({ event }) => event);
}

export function effectsOfKind<Kind extends Effect['kind']>(
  effects: readonly Effect[],
  kind: Kind,
): Extract<Effect, { kind: Kind }>[] {
  return effects.filter(
    (effect): effect is Extract<Effect, { kind: Kind }> => effect.kind === kind,
  );
}

/** Node 1 follows node 2 in epoch 3 and has `records` records of epoch 1. */
export function follower(records: number, watermark = 0, uncleanEpoch?: number): ReplicaState {
  const state = replica(records, { highWatermark: offset(watermark) });
  const unclean = uncleanEpoch === undefined ? undefined : leaderEpoch(uncleanEpoch);
  const fields = metadata({
    leader: nodeId(2),
    leaderEpoch: leaderEpoch(3),
    uncleanEpoch: unclean,
  });
  applyInput(state, { kind: 'metadata', metadata: fields });
  return state;
}

export function respondToOpen(state: ReplicaState, response: OpenResponse) {
  const stream = state.streams;
  return applyInput(state, {
    kind: 'open-responded',
    stream,
    leaderEpoch: leaderEpoch(3),
    response,
  });
}

export function started(state: ReplicaState, epochStart: number, watermark = 0) {
  const ends = { epochStart: offset(epochStart), highWatermark: offset(watermark) };
  return respondToOpen(state, {
    kind: 'start',
    from: state.log.logEndOffset,
    ...ends,
    logStartOffset: offset(0),
  });
}

export function diverged(state: ReplicaState, epoch: number | undefined, end: number) {
  const at = epoch === undefined ? undefined : leaderEpoch(epoch);
  return respondToOpen(state, { kind: 'diverged', epoch: at, endOffset: offset(end) });
}

export function replicated(
  state: ReplicaState,
  baseOffset: number,
  endOffset: number,
  watermark = 0,
) {
  return applyInput(state, {
    kind: 'replicated',
    stream: state.streams,
    leaderEpoch: leaderEpoch(3),
    baseOffset: offset(baseOffset),
    endOffset: offset(endOffset),
    epochs: [{ epoch: leaderEpoch(3), startOffset: offset(baseOffset) }],
    highWatermark: offset(watermark),
  });
}
