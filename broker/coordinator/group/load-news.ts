/** What the node's log is told of reading the logs of groups. */
import type { LeaderEpoch } from '../../../proto/model/offset.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import type { Partition } from '../../replication/partition.ts';
import { logName } from '../../storage/log-key.ts';

/** Owned by the coordinator. */
export class LoadNews {
  readonly #logger: Logger;
  /** Bad bytes stay, and the log is read again several times a second: they are told once. */
  readonly #damaged = new WeakSet<Partition>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  loaded(replica: Partition, epoch: LeaderEpoch): void {
    this.#damaged.delete(replica);
    const facts = { partition: replica.partition, epoch };
    this.#logger.info('groups-loaded', 'This node coordinates the groups of a partition.', facts);
  }

  failed(replica: Partition, code: string): void {
    const { topicId, partition } = replica;
    if (code !== 'DAMAGED_LOG') {
      const message = 'The groups of a partition are read again.';
      return this.#logger.warn('groups-reload', message, { partition, code });
    }
    if (this.#damaged.has(replica)) return;
    this.#damaged.add(replica);
    const name = logName(replica);
    this.#logger.error(
      'groups-damaged',
      'A log of groups has bad bytes: its groups wait until another replica leads. Where there is none, their commits ' +
        `have to be given up: stop this node, move logs/${name} to quarantine/${name}-damaged in its data directory, start it, ` +
        `and run highwater cluster elect __groups/${partition} --unclean (docs/operations.md).`,
      { topicId, partition },
    );
  }
}
