/** The small file `formation`: how a directory came to its cluster, and whether its controller has votes. */
import type { Formation } from '../../proto/generated/highwater/peer/v1/control.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { clusterId, nodeId, type StorageId, storageId } from '../../proto/model/ids.ts';
import type { Random } from '../../proto/runtime/random.ts';
import { readCheckedFile, writeCheckedFile } from '../storage/checked-file.ts';
import type { DataDirectory } from '../storage/data-directory.ts';

/** The storage id of an empty directory: made once, kept from before it is shown to anybody. */
export async function ensureStorageId(
  directory: DataDirectory,
  random: Random,
): Promise<StorageId> {
  if (directory.identity !== undefined) return directory.identity.storageId;
  const kept = await readCheckedFile(directory.fs, `${directory.path}/formation`);
  const text = kept?.['storageId'];
  if (typeof text === 'string') return storageId(text);
  const made = storageId(random.uuid());
  await writeCheckedFile(
    directory.fs,
    { directory: directory.path, name: 'formation' },
    { storageId: made },
  );
  return made;
}

/**
 * The voters that this node founded its cluster with; undefined for one that joined later. They are
 * the quorum's first configuration.
 */
export async function readFormation(directory: DataDirectory): Promise<Formation | undefined> {
  const kept = await readCheckedFile(directory.fs, `${directory.path}/formation`);
  const cluster = kept?.['clusterId'];
  const voters = kept?.['voters'];
  if (typeof cluster !== 'string' || !Array.isArray(voters)) return undefined;
  return {
    clusterId: clusterId(cluster),
    voters: voters.map((voter: { nodeId: number; storageId: string }) => ({
      nodeId: nodeId(voter.nodeId),
      storageId: storageId(voter.storageId),
    })),
  };
}

export async function writeFormation(
  directory: DataDirectory,
  own: StorageId,
  formation: Formation,
): Promise<void> {
  const content = {
    storageId: own,
    clusterId: formation.clusterId,
    voters: formation.voters.map((voter) => ({ ...voter })),
  };
  await writeCheckedFile(directory.fs, { directory: directory.path, name: 'formation' }, content);
}

/** Whether the votes of this directory's controller were stored: a store without any has lost them. */
export async function hasVotes({ fs, path }: Pick<DataDirectory, 'fs' | 'path'>): Promise<boolean> {
  return (await readCheckedFile(fs, `${path}/formation`))?.['hasVotes'] === true;
}

export function votesLost(path: string): HighwaterError {
  return new HighwaterError(
    'DAMAGED_LOG',
    `${path}/meta has lost the votes of this controller and the records of its logs: put it back, or keep ` +
      'this directory aside, start with an empty one and add the node to the quorum as another voter',
  );
}

/** Notes beside the store that it has votes. Durable when it resolves. */
export async function noteVotes(directory: DataDirectory): Promise<void> {
  if (await hasVotes(directory)) return;
  const { fs, path } = directory;
  const kept = await readCheckedFile(fs, `${path}/formation`);
  await writeCheckedFile(fs, { directory: path, name: 'formation' }, { ...kept, hasVotes: true });
}
