/**
 * Voter identities and majorities. A voter is identified by its node ID and storage ID. A node with
 * a wiped disk has forgotten its votes, so it can only rejoin as a different voter (rule voter-includes-storage-id).
 */

import type { BrandedString, NodeId, StorageId } from '../../../proto/model/ids.ts';
import type { LogIndex } from '../../../proto/model/offset.ts';
import { crc32c } from '../../../proto/records/crc32c.ts';

/** Node id and storage UUID as one comparable value, `1/0b6f…`. */
export type VoterId = BrandedString<'VoterId'>;

/** A member of the quorum and its peer address. */
export interface Voter {
  readonly id: VoterId;
  readonly nodeId: NodeId;
  readonly storageId: StorageId;
  readonly host: string;
  readonly port: number;
}

/** The voter set that applies from a log index onwards. */
export interface Configuration {
  /** The index of the entry or snapshot that defines this configuration. */
  readonly index: LogIndex;
  readonly voters: readonly Voter[];
}

export function voterId(node: NodeId, storage: StorageId): VoterId {
  return `${node}/${storage}` as VoterId;
}

export function nodeIdOf(id: VoterId): NodeId {
  return Number(id.slice(0, id.indexOf('/'))) as NodeId;
}

export function storageIdOf(id: VoterId): StorageId {
  return id.slice(id.indexOf('/') + 1) as StorageId;
}

/** A short form of a voter's storage ID, because every metadata change lists the voters. */
export function voterTag(storageId: StorageId): number {
  return crc32c(Buffer.from(storageId));
}

export function isVoterIn(configuration: Pick<Configuration, 'voters'>, id: VoterId): boolean {
  return configuration.voters.some((voter) => voter.id === id);
}

/** Whether `agreed` contains more than half of the voters. Non-voters are ignored. */
export function isMajority(configuration: Configuration, agreed: ReadonlySet<VoterId>): boolean {
  let count = 0;
  for (const { id } of configuration.voters) if (agreed.has(id)) count++;
  return count * 2 > configuration.voters.length;
}

/** Returns the highest value that a majority has reached, or undefined if there are no voters. */
export function majorityReached(
  configuration: Configuration,
  valueOf: (id: VoterId) => number,
): number | undefined {
  const reached = configuration.voters.map(({ id }) => valueOf(id)).sort((a, b) => b - a);
  return reached[Math.floor(reached.length / 2)];
}
