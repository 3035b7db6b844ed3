/**
 * `highwater cluster recover`: rebuilds the quorum from one controller, after a majority is lost or
 * the metadata has forked. It also rebuilds the damaged rows that keep a node from starting.
 */

import { resolve } from 'node:path';
import { hadRaftState, raftStateLostError } from '../../../broker/cluster/bootstrap-file.ts';
import { openForRecovery, type RecoverableStore } from '../../../broker/main/meta-store.ts';
import {
  checkDirectoryFormat,
  type DirectoryIdentity,
  readIdentity,
  readShutdownMarker,
} from '../../../broker/storage/data-directory.ts';
import { nodeFileSystem } from '../../../broker/storage/disk/node-file-system.ts';
import { type Voter, voterId } from '../../../controller/raft/core/voter.ts';
import { loadQuorum } from '../../../controller/raft/store.ts';
import { describeFork } from '../../../controller/state/core/fork.ts';
import {
  type ControllerStoreSummary,
  chooseHistory,
  inspectControllerStore,
  recoverAsSoleVoter,
} from '../../../controller/state/quorum-recovery.ts';
import { describeHistory } from '../../../proto/metadata/history.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { parseAddress } from '../../../proto/model/network/host-port.ts';
import type { KeyValueStore } from '../../../proto/runtime/key-value.ts';
import { lmdbKeyValueOpener } from '../../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import {
  type Command,
  type CommandContext,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';

export const clusterRecoverCommand: Command = {
  options: [
    {
      name: 'data',
      value: 'DIR',
      description: 'Data directory of the surviving controller.',
      default: './data',
    },
    {
      name: 'address',
      value: 'HOST:PORT',
      description: 'Peer address of the surviving controller, if it has changed.',
    },
    {
      name: 'accept-loss',
      description: 'Perform the recovery. Without this flag, only report what may be lost.',
    },
    {
      name: 'choose-history',
      description:
        "End a fork of the metadata with this controller's history, and keep the voters.",
    },
  ],
  examples: [
    'highwater cluster recover --data ./data/node-1',
    'highwater cluster recover --data ./data/node-1 --accept-loss',
    'highwater cluster recover --data ./data/node-2 --choose-history',
  ],
  run: (context) =>
    withStore(resolve(context.option('data') ?? './data'), async (store, identity) => {
      if (store.vitalRows.length > 0 && !store.hasLostVote) return rebuildRows(context, store);
      const survey = inspectControllerStore(store);
      if (context.has('choose-history') && (context.has('accept-loss') || context.has('address')))
        throw new UsageError('--choose-history cannot be combined with --accept-loss or --address');
      if (context.has('choose-history')) return choose(context, store, survey);
      printReport(context, survey, identity);
      if (store.hasLostVote)
        context.output.print(
          '\nThe row quorum/vote is damaged, so its term is unknown. Recovery rebuilds it.',
        );
      const isAlone = survey.voters.every(({ nodeId }) => nodeId === identity.nodeId);
      context.output.print(`\n${describeRisk(survey, isAlone)}`);
      const self = survivingVoter(survey, identity, context.option('address'));
      if (!context.has('accept-loss')) {
        const next =
          survey.fork === undefined
            ? '--accept-loss to perform the recovery'
            : '--choose-history to keep this history';
        context.output.print(`\nNothing was changed. Run again with ${next}.`);
        return exitCodes.ok;
      }
      await recoverAsSoleVoter(store, self);
      const others =
        ' Empty the data directories of all other\ncontrollers before starting them, then add each with "highwater cluster voters add".';
      context.output.print(
        `\nNode ${identity.nodeId} is now the only voter. Start it.${isAlone ? '' : others}`,
      );
      return exitCodes.ok;
    }),
};

/** Rebuilds the rows that describe the flush journal. The quorum is not involved. */
async function rebuildRows(context: CommandContext, store: RecoverableStore): Promise<number> {
  const { output } = context;
  output.value({ damagedRows: store.vitalRows });
  output.print(`
These rows can be rebuilt from the node's other files. That keeps its records and metadata, and changes no voter.
But the next start cannot tell whether a part of the flush journal is missing too. If one is, the latest records
before a crash are lost without a warning, so check the disk, and compare the end offsets with what producers have written.`);
  const isAccepted = context.has('accept-loss');
  if (isAccepted) await store.commit([]);
  output.print(
    isAccepted
      ? '\nRebuilt the rows. Start the node.'
      : '\nNothing was changed. Run again with --accept-loss to rebuild them.',
  );
  return exitCodes.ok;
}

async function choose(
  { output }: CommandContext,
  store: KeyValueStore,
  { image }: ControllerStoreSummary,
): Promise<number> {
  await chooseHistory(store);
  const history = describeHistory(image.history);
  if (output.isJson) output.value({ history });
  output.print(`Chose history ${history}. Start all nodes with their data directories.
Brokers that followed the other history will move their logs to quarantine/ and copy them again.`);
  return exitCodes.ok;
}

function printReport(
  { output }: CommandContext,
  survey: ControllerStoreSummary,
  { nodeId, clusterId }: DirectoryIdentity,
) {
  const { term, lastTerm, lastIndex, damagedFrom, voters, image, fork } = survey;
  output.value({
    cluster: clusterId,
    nodeId,
    term,
    lastTerm,
    lastIndex,
    ...(damagedFrom === undefined ? {} : { damagedFrom }),
    voters: voters.map((voter) => voter.nodeId),
    brokers: [...image.brokers.keys()],
    topics: image.topics.size,
    partitions: image.partitionCount,
    ...(fork && {
      history: describeHistory(image.history),
      topicNames: image.topics
        .values()
        .map(({ name }) => name)
        .sort(),
    }),
  });
}

function describeRisk(survey: ControllerStoreSummary, isAlone: boolean): string {
  const { lastIndex, damagedFrom, voters, fork } = survey;
  if (fork !== undefined) return describeFork(fork);
  if (isAlone && damagedFrom === undefined)
    return 'This node is the only voter, and its metadata log is intact. Recovery keeps all metadata and records.';
  return `Use this only if a majority of the voters (${voters.map((voter) => voter.nodeId).join(', ')}) have permanently lost their storage.
If they can still be started, start them instead: that loses nothing.

Recovery may lose every metadata change committed after entry ${lastIndex} of this controller's log:
  - Topics created, deleted or altered, and partitions added or reassigned.
  - Leader and ISR changes. Every partition elects a leader based on its replicas' logs. Records
    acknowledged by replicas that never return may be lost, as in an unclean election.
If several controllers survived, run this on each without --accept-loss. Recover the one with the
highest lastTerm, breaking ties by the highest lastIndex.`;
}

/** Returns this node's voter entry, with a new address if one is given. */
function survivingVoter(
  { voters }: ControllerStoreSummary,
  { nodeId, storageId }: DirectoryIdentity,
  address: string | undefined,
): Voter {
  const id = voterId(nodeId, storageId);
  const existing = voters.find((voter) => voter.id === id);
  if (address === undefined) {
    if (existing !== undefined) return existing;
    throw new UsageError(`node ${nodeId} was not a voter; pass its peer address with --address`);
  }
  const { host, port } = parseAddress(address);
  return { id, nodeId, storageId, host, port };
}

async function withStore(
  path: string,
  work: (store: RecoverableStore, identity: DirectoryIdentity) => Promise<number>,
): Promise<number> {
  const fs = nodeFileSystem({});
  await checkDirectoryFormat(fs, path);
  const identity = (await fs.stat(`${path}/meta`)) && (await readIdentity(fs, path));
  if (identity === undefined)
    throw new HighwaterError('INVALID_CONFIG', `${path} is not the data directory of a node`);
  const lock = await fs.lock(`${path}/lock`);
  if (lock === undefined)
    throw new HighwaterError('INVALID_CONFIG', `A node is using ${path}; stop it first.`);
  const cleanFloor = (await readShutdownMarker(fs, path))?.journalFloor;
  const store = await openForRecovery(lmdbKeyValueOpener({ clock: nodeClock }), path, cleanFloor);
  try {
    if (loadQuorum(store).recovery.isEmpty && (await hadRaftState({ fs, path })))
      throw raftStateLostError(path);
    return await work(store, identity);
  } finally {
    await store.close();
    await lock.release();
  }
}
