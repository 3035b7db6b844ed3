/**
 * Branded ID types, so that a node ID cannot be passed where a partition number is expected. Values
 * are branded only by the validating constructors below.
 */
import { invariant } from './invariant.ts';

declare const brand: unique symbol;

/** A number that only its own constructor can make. */
export type BrandedNumber<Name extends string> = number & { readonly [brand]: Name };
/** A string that only its own constructor can make. */
export type BrandedString<Name extends string> = string & { readonly [brand]: Name };

/** Identifies a broker or controller. Chosen by the operator; at least 1. */
export type NodeId = BrandedNumber<'NodeId'>;
/** The zero-based index of a partition within its topic. */
export type PartitionNumber = BrandedNumber<'PartitionNumber'>;
/** Identifies a topic. A topic that is deleted and recreated gets a new ID. */
export type TopicId = BrandedString<'TopicId'>;
/** Assigned at bootstrap. Nodes reject peers with a different cluster ID. */
export type ClusterId = BrandedString<'ClusterId'>;
/** Identifies a data directory. A wiped disk gets a new ID (rule voter-includes-storage-id). */
export type StorageId = BrandedString<'StorageId'>;
/**
 * Identifies one run of a process, so that delayed messages from an earlier run can be recognized.
 */
export type IncarnationId = BrandedString<'IncarnationId'>;
/**
 * Identifies an idempotent producer. Allocated from committed blocks and never reused
 * (rule producer-ids-never-reused).
 */
export type ProducerId = BrandedNumber<'ProducerId'>;

/** Identifies a partition by the name of its topic. */
export interface TopicPartition {
  /** The topic name. */
  readonly topic: string;
  /** The partition number, starting at 0. */
  readonly partition: number;
}

/** Identifies a partition by the ID of its topic, and so never matches a recreated topic. */
export interface TopicIdPartition {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
}

/** Identifies a topic as a request does: by `topicId`, or by its name if the ID is empty. */
export interface TopicRef {
  readonly topicId: TopicId;
  readonly topic: string;
}

/** Identifies a partition by either the ID or the name of its topic. */
export interface PartitionRef extends TopicRef {
  readonly partition: PartitionNumber;
}

const uuidPattern = /^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$/;

/** IDs are always written as lower-case UUIDs. */
export function isUuid(text: string): boolean {
  return uuidPattern.test(text);
}

/** Returns `value` if it is a safe integer of at least `min`. `name` appears in the error. */
export function checkInteger(value: number, min: number, name: string): number {
  // This runs several times per batch, so build the message only on failure.
  if (Number.isSafeInteger(value) && value >= min) return value;
  invariant(false, `${name} is an integer of at least ${min}, not ${value}`);
}

export const nodeId = (value: number): NodeId => checkInteger(value, 1, 'a node id') as NodeId;
export const partitionNumber = (value: number): PartitionNumber =>
  checkInteger(value, 0, 'a partition number') as PartitionNumber;
export const producerId = (value: number): ProducerId =>
  checkInteger(value, 0, 'a producer id') as ProducerId;

function checkUuid(text: string, name: string): string {
  if (isUuid(text)) return text;
  invariant(false, `${name} is a lower-case UUID, not ${JSON.stringify(text)}`);
}

export const topicId = (text: string): TopicId => checkUuid(text, 'a topic id') as TopicId;
export const clusterId = (text: string): ClusterId => checkUuid(text, 'a cluster id') as ClusterId;
export const storageId = (text: string): StorageId => checkUuid(text, 'a storage id') as StorageId;
export const incarnationId = (text: string): IncarnationId =>
  checkUuid(text, 'an incarnation id') as IncarnationId;

/** Whether two lists contain the same nodes, in any order. */
export function sameMembers(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((node) => b.includes(node));
}

/** A partition as the key of a map. It uses the topic ID, so a recreated topic has different keys. */
export type PartitionKey = `${TopicId}/${number}`;

export function partitionKey(topicId: TopicId, partition: number): PartitionKey {
  return `${topicId}/${partition}`;
}

export function parsePartitionKey(key: PartitionKey): TopicIdPartition {
  const slash = key.lastIndexOf('/');
  return {
    topicId: key.slice(0, slash) as TopicId,
    partition: partitionNumber(Number(key.slice(slash + 1))),
  };
}
