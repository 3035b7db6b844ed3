/** The consumer group coordinator: the coordinator runtime on `__groups`, keyed by group name. */
import { groupShardCount, groupsTopic } from '../../../proto/metadata/topic-name.ts';
import {
  CoordinatorRuntime,
  type CoordinatorRuntimeOptions,
  internalTopic,
} from '../runtime/coordinator-runtime.ts';
import { GroupShard } from './group-shard.ts';
import { PatternMatcher } from './patterns.ts';
import { findTopicChange } from './subscriptions.ts';

export type GroupCoordinators = CoordinatorRuntime<GroupShard>;

export interface GroupCoordinatorsOptions extends CoordinatorRuntimeOptions {
  /** How long an empty group keeps its offsets. Negative keeps them forever. */
  readonly offsetsRetentionMs: number;
  /** The wall-clock time that offset expiry compares with, in milliseconds since the Unix epoch. */
  readonly expiryTime: () => number;
  /** Overrides the write backlog at which a shard starts to defer rebalances. */
  readonly busyBytes?: number | undefined;
}

const topic = internalTopic(groupsTopic, groupShardCount, 16 * 1024 * 1024);
const maxExpiryIntervalMs = 60_000;

export function createGroupCoordinators(options: GroupCoordinatorsOptions): GroupCoordinators {
  const { clock, image, logger, busyBytes, offsetsRetentionMs: retentionMs } = options;
  const expiryIntervalMs = Math.min(maxExpiryIntervalMs, retentionMs / 4);
  const patterns = new PatternMatcher(clock, image);
  let lastExpiryMs = 0;
  const runtime: GroupCoordinators = new CoordinatorRuntime(
    {
      topic,
      stateKind: 'groups',
      createShard: (shardOptions) =>
        new GroupShard({ ...shardOptions, image, patterns, logger, busyBytes }),
      onTopicsChanged(before) {
        const change = findTopicChange(before, image());
        if (change === undefined) return;
        for (const shard of runtime.readyShards()) shard.topicsChanged(change);
      },
      onTick() {
        patterns.retain(subscribedPatterns(runtime));
        if (retentionMs < 0 || clock.now() - lastExpiryMs < expiryIntervalMs) return;
        lastExpiryMs = clock.now();
        const times = { nowMs: options.expiryTime(), retentionMs };
        for (const shard of runtime.readyShards()) shard.expireOffsets(times);
      },
    },
    options,
  );
  return runtime;
}

function* subscribedPatterns(runtime: GroupCoordinators): Iterable<string> {
  for (const shard of runtime.readyShards())
    for (const { members } of shard.peekAll())
      for (const { subscription } of members.values()) yield subscription.pattern;
}
