/** A broker's group coordinators: the coordinator runtime on `__groups`, keyed by group name. */
import { groupsTopic, groupsTopicPartitions } from '../../../proto/metadata/topic-name.ts';
import type { GroupTiming } from '../../../proto/model/settings/group-settings.ts';
import {
  CoordinatorRuntime,
  type CoordinatorRuntimeOptions,
  internalTopic,
} from '../runtime/coordinator-runtime.ts';
import { compensateGroupLoss } from './core/lost-records.ts';
import { GroupCoordinator, groupStateMachine } from './group-coordinator.ts';
import { PatternMatcher } from './patterns.ts';
import { findTopicChange } from './subscriptions.ts';

export type GroupCoordinators = CoordinatorRuntime<GroupCoordinator>;

export interface GroupCoordinatorsOptions extends CoordinatorRuntimeOptions {
  readonly timing: GroupTiming;
  /** How long an empty group keeps its offsets. Negative keeps them forever. */
  readonly offsetsRetentionMs: number;
  /** The wall-clock time that offset expiry compares with, in milliseconds since the Unix epoch. */
  readonly expiryTime: () => number;
  /** Overrides the write backlog at which a coordinator starts to defer rebalances. */
  readonly busyBytes?: number | undefined;
}

const topic = internalTopic(groupsTopic, groupsTopicPartitions, 16 * 1024 * 1024);
const maxExpiryIntervalMs = 60_000;

export function createGroupCoordinators(options: GroupCoordinatorsOptions): GroupCoordinators {
  const { clock, image, logger, busyBytes, timing, offsetsRetentionMs: retentionMs } = options;
  const expiryIntervalMs = Math.min(maxExpiryIntervalMs, retentionMs / 4);
  const patterns = new PatternMatcher(clock, image);
  let lastExpiryMs = 0;
  const runtime: GroupCoordinators = new CoordinatorRuntime(
    {
      topic,
      stateKind: 'groups',
      create: (base) =>
        new GroupCoordinator({ ...base, image, patterns, logger, busyBytes, timing }),
      correctSalvage(salvage) {
        // Any group may have lost a member, on which the assignments of the others depend.
        const groups = salvage.stateOf(groupStateMachine);
        for (const group of groups.keys())
          for (const record of compensateGroupLoss(groups, { kind: 'head-removed', group }))
            salvage.correct(groupStateMachine.encode(record));
        return [];
      },
      onTopicsChanged(before) {
        const change = findTopicChange(before, image());
        if (change === undefined) return;
        for (const coordinator of runtime.ready()) coordinator.topicsChanged(change);
      },
      onTimer() {
        patterns.retain(subscribedPatterns(runtime));
        if (retentionMs < 0 || clock.now() - lastExpiryMs < expiryIntervalMs) return;
        lastExpiryMs = clock.now();
        const times = { nowMs: options.expiryTime(), retentionMs };
        for (const coordinator of runtime.ready()) coordinator.expireOffsets(times);
      },
    },
    options,
  );
  return runtime;
}

function* subscribedPatterns(runtime: GroupCoordinators): Iterable<string> {
  for (const coordinator of runtime.ready())
    for (const { members } of coordinator.peekAll())
      for (const { subscription } of members.values()) yield subscription.pattern;
}
