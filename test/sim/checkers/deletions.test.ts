import { beforeEach, describe, expect, it } from 'vitest';
import { theTopic } from '../../proto/metadata/metadata-builders.ts';
import { World } from '../world.ts';
import { LogDeletionChecker, type WatchedDisk } from './deletions.ts';

const folder = `/data/logs/${theTopic}-0`;

describe('simulation check for unjustified log deletion', () => {
  let disk: WatchedDisk & { revision: number };
  let checker: LogDeletionChecker;
  /** The revision that unassigned the replica from node 1. */
  let unassignedAt: number;

  const operate = (kind: string, path: string): void => {
    disk.onOperation?.(kind, path);
    checker.check();
  };

  beforeEach(() => {
    disk = { id: 1, revision: 5, onOperation: undefined };
    unassignedAt = 0;
    checker = new LogDeletionChecker(
      new World(1),
      [disk],
      (partitionKey, node, since) =>
        partitionKey === `${theTopic}/0` && node === 1 && unassignedAt >= since,
    );
    operate('make-directory', folder);
  });

  it.each(['remove', 'rename'])('fails on %s of a log that is still assigned', (kind) => {
    expect(() => operate(kind, folder)).toThrow('without a committed metadata record');
  });

  it('allows removing a log after its replica was unassigned', () => {
    unassignedAt = 6;
    operate('remove', folder);
  });

  it('does not accept a replica removal from before the log was created as justification', () => {
    unassignedAt = 6;
    operate('remove', folder);
    disk.revision = 8;
    operate('make-directory', folder);
    expect(() => operate('remove', folder)).toThrow('without a committed metadata record');
  });

  it('still protects a log whose directory was recreated by a broker without metadata', () => {
    unassignedAt = 4;
    disk.revision = 0;
    operate('make-directory', folder);
    expect(() => operate('remove', folder)).toThrow('without a committed metadata record');
  });

  it.each(['/data/logs', `/data/quarantine/${theTopic}-0-17`])(
    'never allows removing %s',
    (path) => {
      unassignedAt = 6;
      expect(() => operate('remove', path)).toThrow('without a committed metadata record');
    },
  );

  it('allows removing individual segment files', () => {
    operate('remove', `${folder}/00000000000000000000.log`);
  });
});
