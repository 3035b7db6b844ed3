/** `highwater cluster recover`: goes on with one surviving controller after a majority was lost. */
import { resolve } from 'node:path';
import {
  type Command,
  type CommandContext,
  exitCodes,
  UsageError,
} from '../../client/cli/command.ts';
import {
  type ControllerStoreSummary,
  inspectControllerStore,
  recoverAsSoleVoter,
} from '../../controller/lost-quorum.ts';
import { type Voter, voterId } from '../../controller/raft/core/voter.ts';
import { loadQuorum } from '../../controller/raft/store-load.ts';
import { quorumTables } from '../../controller/raft/store-rows.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { KeyValueStore } from '../../proto/runtime/key-value.ts';
import { lmdbKeyValueOpener } from '../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { nodeFileSystem } from '../../proto/runtime/node/node-file-system.ts';
import { hasVotes, votesLost } from '../cluster/bootstrap-file.ts';
import { type DirectoryIdentity, readIdentity } from '../storage/data-directory.ts';
import { logTables } from '../storage/log-store.ts';
import { hostAndPort } from './addresses.ts';

export const clusterRecoverVerb: Command = {
  options: [
    {
      name: 'data',
      value: 'DIR',
      description: 'Data directory of the survivor.',
      default: './data',
    },
    {
      name: 'address',
      value: 'HOST:PORT',
      description: 'Where it listens for its peers, if that is not where it did.',
    },
    { name: 'accept-loss', description: 'Do it; without this only what may be lost is printed.' },
  ],
  examples: [
    'highwater cluster recover --data ./data/node-1',
    'highwater cluster recover --data ./data/node-1 --accept-loss',
  ],
  run: (input) =>
    withStore(resolve(input.option('data') ?? './data'), async (store, identity) => {
      const survey = inspectControllerStore(store);
      tell(input, survey, identity);
      const self = survivor(survey, identity, input.option('address'));
      if (!input.has('accept-loss')) {
        input.output.print('\nNothing was changed. To go on in spite of it: --accept-loss');
        return exitCodes.ok;
      }
      await recoverAsSoleVoter(store, self);
      input.output.print(
        `\nNode ${identity.nodeId} is the only voter from here on. Start it, empty the directories of all other\n` +
          'controllers before they are started, and add them with: highwater cluster voters add',
      );
      return exitCodes.ok;
    }),
};

function tell(
  { output }: CommandContext,
  survey: ControllerStoreSummary,
  { nodeId, clusterId }: DirectoryIdentity,
) {
  const { term, lastTerm, lastIndex, damagedFrom, voters, image } = survey;
  output.value({
    cluster: clusterId,
    node: nodeId,
    term,
    lastTerm,
    lastIndex,
    ...(damagedFrom === undefined ? {} : { damagedFrom }),
    voters: voters.map((voter) => voter.nodeId),
    brokers: [...image.brokers.keys()],
    topics: image.topics.size,
    partitions: image.partitionCount,
  });
  output.print(`
Use this only if a majority of the voters ${voters.map((voter) => voter.nodeId).join(', ')} lost their storage for good.
While they can be started, start them instead: nothing is lost then.

What may be lost: every change of the metadata that was acknowledged after entry ${lastIndex} of this log.
  - topics created, deleted or changed, partitions added and moved since then
  - who was in sync and who led: every partition holds an election, in which its replicas say what they have.
    Records acknowledged by replicas that do not come back may be missing, as after an unclean election.
If several controllers survived, run this on each without --accept-loss, and go on with the one that has the
greatest lastTerm, then the greatest lastIndex.`);
}

/** The voter that it was, perhaps at another address. */
function survivor(
  { voters }: ControllerStoreSummary,
  { nodeId, storageId }: DirectoryIdentity,
  address: string | undefined,
): Voter {
  const id = voterId(nodeId, storageId);
  const before = voters.find((voter) => voter.id === id);
  if (address === undefined) {
    if (before !== undefined) return before;
    throw new UsageError(`node ${nodeId} was no voter: say where it listens, with --address`);
  }
  const { host, port } = hostAndPort(address);
  return { id, nodeId, storageId, host, port };
}

async function withStore(
  path: string,
  work: (store: KeyValueStore, identity: DirectoryIdentity) => Promise<number>,
): Promise<number> {
  const fs = nodeFileSystem({});
  const identity = (await fs.stat(`${path}/meta`)) && (await readIdentity(fs, path));
  if (identity === undefined)
    throw new HighwaterError('INVALID_CONFIG', `${path} is not the data directory of a node`);
  const lock = await fs.lock(`${path}/lock`);
  if (lock === undefined)
    throw new HighwaterError('INVALID_CONFIG', `A node is using ${path}; stop it first.`);
  const store = await lmdbKeyValueOpener({ clock: nodeClock }).open(`${path}/meta`, {
    durability: 'synced',
    tables: [...logTables, ...quorumTables],
  });
  try {
    if (loadQuorum(store).recovery.isEmpty && (await hasVotes({ fs, path }))) throw votesLost(path);
    return await work(store, identity);
  } finally {
    await store.close();
    await lock.release();
  }
}
