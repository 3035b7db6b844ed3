/**
 * The `formation` file in the data directory. It holds the storage ID before the directory is
 * formatted, the bootstrap proposal, and whether the controller has ever stored Raft state.
 */
import type { Formation } from '../../proto/generated/highwater/peer/v1/control.ts';
import type { HighwaterError } from '../../proto/model/errors.ts';
import { clusterId, nodeId, type StorageId, storageId } from '../../proto/model/ids.ts';
import type { Random } from '../../proto/runtime/random.ts';
import { type CheckedContent, readCheckedFile, writeCheckedFile } from '../storage/checked-file.ts';
import { damagedFile } from '../storage/damaged-file.ts';
import { type DataDirectory, directoryFormat } from '../storage/data-directory.ts';

/** Returns the directory's storage ID. A new one is made durable before any peer can see it. */
export async function ensureStorageId(
  directory: DataDirectory,
  random: Random,
): Promise<StorageId> {
  if (directory.identity !== undefined) return directory.identity.storageId;
  const stored = await readCheckedFile(directory.fs, `${directory.path}/formation`);
  const text = stored?.['storageId'];
  if (typeof text === 'string') return storageId(text);
  const created = storageId(random.uuid());
  await write(directory, { storageId: created });
  return created;
}

/**
 * Reads the bootstrap proposal: the cluster ID, feature level and initial voter set. Undefined for
 * a node that joined an existing cluster.
 */
export async function readBootstrapProposal(
  directory: DataDirectory,
): Promise<Formation | undefined> {
  const stored = await readCheckedFile(directory.fs, `${directory.path}/formation`);
  const cluster = stored?.['clusterId'];
  const voters = stored?.['voters'];
  if (typeof cluster !== 'string' || !Array.isArray(voters)) return undefined;
  return {
    clusterId: clusterId(cluster),
    featureLevel: Number(stored?.['featureLevel']),
    voters: voters.map((voter: { nodeId: number; storageId: string }) => ({
      nodeId: nodeId(voter.nodeId),
      storageId: storageId(voter.storageId),
    })),
  };
}

export async function writeBootstrapProposal(
  directory: DataDirectory,
  localStorageId: StorageId,
  proposal: Formation,
): Promise<void> {
  const content = {
    storageId: localStorageId,
    clusterId: proposal.clusterId,
    featureLevel: proposal.featureLevel,
    voters: proposal.voters.map((voter) => ({ ...voter })),
  };
  await write(directory, content);
}

/** Whether the controller has ever stored Raft state. If so, an empty store means it was lost. */
export async function hadRaftState({
  fs,
  path,
}: Pick<DataDirectory, 'fs' | 'path'>): Promise<boolean> {
  return (await readCheckedFile(fs, `${path}/formation`))?.['hasVotes'] === true;
}

export function raftStateLostError(path: string): HighwaterError {
  return damagedFile(
    `${path}/meta`,
    "has lost this controller's Raft state and the metadata of its logs",
    'Put it back if it was moved, but never from a backup. Otherwise move the data directory away, start with an empty one and add the node as a new voter with "highwater cluster replace"',
  );
}

/** Durably records, outside the meta store, that the store holds Raft state. */
export async function markRaftStateStored(directory: DataDirectory): Promise<void> {
  if (await hadRaftState(directory)) return;
  const { fs, path } = directory;
  const stored = await readCheckedFile(fs, `${path}/formation`);
  await write(directory, { ...stored, hasVotes: true });
}

function write({ fs, path }: DataDirectory, content: CheckedContent): Promise<void> {
  const location = { directory: path, name: 'formation' };
  return writeCheckedFile(fs, location, { format: directoryFormat, ...content });
}
