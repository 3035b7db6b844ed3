/** Everything that an operator asks of a cluster, as one flat object: `hw.admin`. */

import type { ClientContext } from '../client-context.ts';
import type { CallLimits } from './admin-calls.ts';
import {
  type AddVoterOptions,
  ClusterAdmin,
  type ClusterInfo,
  type DrainProgress,
  type ElectionInfo,
  type ElectOptions,
  type PartitionRef,
  type ReassignOptions,
  type RemovalProgress,
} from './cluster-admin.ts';
import { type ClusterEvent, clusterEvents, type EventsOptions } from './cluster-events.ts';
import type { SpreadPlan } from './core/spread-plan.ts';
import { type LeavingProgress, leavingProgress } from './leaving.ts';
import { plannedSpread, type ReassignmentInfo, runningReassignments } from './reassignments.ts';
import {
  type ListOptions,
  type SettingValue,
  TopicAdmin,
  type TopicInfo,
  type TopicSpec,
  type TopicSummary,
} from './topic-admin.ts';

export interface Admin {
  createTopic(spec: TopicSpec, limits?: CallLimits): Promise<{ readonly topicId: string }>;
  deleteTopic(name: string, limits?: CallLimits): Promise<void>;
  /** `undefined` puts a setting back to its default. */
  alterTopic(
    name: string,
    config: Readonly<Record<string, SettingValue | undefined>>,
    limits?: CallLimits,
  ): Promise<void>;
  /** `partitions` is the new total. */
  addPartitions(name: string, partitions: number, limits?: CallLimits): Promise<void>;
  describeTopic(name: string, limits?: CallLimits): Promise<TopicInfo>;
  listTopics(options?: ListOptions): Promise<readonly TopicSummary[]>;
  /** Deletes the records below `before`; resolves once no replica that may lead next has them. */
  deleteRecords(
    target: PartitionRef & { readonly before: bigint },
    limits?: CallLimits,
  ): Promise<{ readonly logStartOffset: bigint }>;
  describeCluster(limits?: CallLimits): Promise<ClusterInfo>;
  /** Moves leaderships away from a broker; `undo` lets it take them again. */
  drain(node: number, options?: CallLimits & { readonly undo?: boolean }): Promise<DrainProgress>;
  /** Moves replicas away from a broker and unregisters it; call again until none is left. */
  remove(node: number, limits?: CallLimits): Promise<RemovalProgress>;
  /** What a drain or a removal has still to move. Changes nothing: somebody may have ended it. */
  leaving(node: number, limits?: CallLimits): Promise<LeavingProgress>;
  elect(target: PartitionRef, options?: ElectOptions): Promise<ElectionInfo>;
  /** Replicas in preference order; an empty list cancels a running move. */
  reassign(
    target: PartitionRef,
    replicas: readonly number[],
    options?: ReassignOptions,
  ): Promise<void>;
  /** The moves that run. */
  reassignments(limits?: CallLimits): Promise<readonly ReassignmentInfo[]>;
  /**
   * The moves after which each serving broker holds its share, to be begun with `reassign` and their `from`
   * as `expectedReplicas`. What runs already counts as done.
   */
  planSpread(limits?: CallLimits): Promise<SpreadPlan>;
  /** Resolves once the node has caught up and votes. */
  addVoter(node: number, options?: AddVoterOptions): Promise<void>;
  removeVoter(node: number, limits?: CallLimits): Promise<void>;
  /** The active controller hands its part to another voter. */
  transferController(node: number, limits?: CallLimits): Promise<void>;
  /** Takes features up to a level into use; 0 for the highest that every node speaks. `hindrance`: who keeps that down. */
  finaliseFeatures(
    level?: number,
    limits?: CallLimits,
  ): Promise<{ readonly level: number; readonly hindrance?: string | undefined }>;
  /** What happened and why, from the flight recorder; with `follow` also what happens. */
  events(options?: EventsOptions): AsyncIterable<ClusterEvent>;
}

/** The admin side of one client. */
export function createAdmin(parts: ClientContext): Admin {
  const { calls, metadata } = parts;
  const topics = new TopicAdmin(calls, metadata);
  const cluster = new ClusterAdmin(calls, metadata);
  return {
    createTopic: (spec, limits) => topics.create(spec, limits),
    deleteTopic: (name, limits) => topics.delete(name, limits),
    alterTopic: (name, config, limits) => topics.alter(name, config, limits),
    addPartitions: (name, partitions, limits) => topics.addPartitions(name, partitions, limits),
    describeTopic: (name, limits) => topics.describe(name, limits),
    listTopics: (options) => topics.list(options),
    deleteRecords: (target, limits) => topics.deleteRecords(target, limits),
    describeCluster: (limits) => cluster.describe(limits),
    drain: (node, options) => cluster.drain(node, options),
    remove: (node, limits) => cluster.remove(node, limits),
    leaving: (node, limits) => leavingProgress(parts, node, limits),
    elect: (target, options) => cluster.elect(target, options),
    reassign: (target, replicas, options) => cluster.reassign(target, replicas, options),
    reassignments: (limits) => runningReassignments(parts, limits),
    planSpread: (limits) => plannedSpread(parts, limits),
    addVoter: (node, options) => cluster.addVoter(node, options),
    removeVoter: (node, limits) => cluster.removeVoter(node, limits),
    transferController: (node, limits) => cluster.transferController(node, limits),
    finaliseFeatures: (level, limits) => cluster.finaliseFeatures(level, limits),
    events: (options) => clusterEvents(parts, options),
  };
}
