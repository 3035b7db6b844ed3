/** Mutants of Kafka's fetch sessions. */
import type { Mutant } from '../patch.ts';

const rules = 'broker/listeners/kafka/core/fetch-session.ts';
const cache = 'broker/listeners/kafka/core/session-cache.ts';
const sessions = 'broker/listeners/kafka/fetch-sessions.ts';
const readSet = 'broker/api/fetch/read-set.ts';

function mutant(
  name: string,
  rule: string,
  breaks: string,
  [file, find, replace]: readonly [string, string, string],
): Mutant {
  return { name: `fetch-session/${name}`, rule, breaks, patches: [{ file, find, replace }] };
}

export const fetchSessionMutants: readonly Mutant[] = [
  mutant('accept-any-epoch', 'S130', 'A session continues after a lost request or response.', [
    rules,
    'request.sessionEpoch !== this.#nextEpoch',
    'false',
  ]),
  mutant('accept-any-id', 'S130', "A request for another session changes the connection's own.", [
    rules,
    'this.#id === 0 || request.sessionId !== this.#id',
    'this.#id === 0',
  ]),
  mutant('ignore-seek', 'S130', 'An idle partition stays idle at a new offset.', [
    rules,
    'known?.fetchOffset === fetchOffset &&',
    'known !== undefined &&',
  ]),
  mutant('omit-new-log-start', 'S130', 'A response leaves out a new log start offset.', [
    rules,
    '|| logStartOffset !== entry.logStartOffset',
    '',
  ]),
  mutant('omit-new-watermark', 'S130', 'A response leaves out a new high watermark.', [
    rules,
    'highWatermark !== entry.highWatermark ||',
    '',
  ]),
  mutant('omit-old-records', 'S130', 'A response has records only with new offsets.', [
    rules,
    '(result.records?.length ?? 0) > 0 ||',
    '',
  ]),
  mutant('omit-redirect', 'S130', 'A response has a redirect only with new offsets.', [
    rules,
    '|| result.preferredReadReplica !== undefined',
    '',
  ]),
  mutant('omit-failure', 'S130', 'A new partition that fails is left out.', [
    rules,
    'result.errorCode !== undefined ||',
    '',
  ]),
  mutant('keep-forgotten', 'S130', 'A partition is still read after the client has removed it.', [
    sessions,
    'for (const entry of removed) reads.delete(entry);',
    '',
  ]),
  mutant('ignore-isolation', 'S130', 'Idle partitions stay idle at another isolation level.', [
    sessions,
    'request.isolationLevel !== session.isolationLevel ||',
    '',
  ]),
  mutant('rest-unread', 'S130', 'A partition becomes idle although its read was cut short.', [
    readSet,
    'return caughtUp && batchBytes === 0',
    'return batchBytes === 0',
  ]),
  mutant('sleep-through-change', 'S130', 'An idle partition does not wake a waiting fetch.', [
    readSet,
    'this.#onDue?.();',
    '',
  ]),
  mutant('ignore-metadata', 'S130', 'An idle partition misses a new follower in its rack.', [
    readSet,
    'this.#metadataOf(replica) !== metadata',
    'false',
  ]),
  mutant('serve-in-fixed-order', 'S130', 'A busy partition starves the others.', [
    readSet,
    '[...this.#taken, ...this.#due, ...served]',
    '[...served, ...this.#taken, ...this.#due]',
  ]),
  mutant('hide-local-deletion', 'S130', 'A replica does not report a new log start offset.', [
    'broker/replication/partition-driver.ts',
    'offset: this.log.startOffset }); this.#notifyFollowers(); this.#notifyListeners();',
    'offset: this.log.startOffset }); this.#notifyFollowers();',
  ]),
  mutant('hide-remote-deletion', 'S130', 'A replica does not report a new start of its bucket.', [
    'broker/tiering/tiered-partition.ts',
    'this.#replica.logStartOffset !== logStartOffset',
    'false',
  ]),
  mutant('read-everything', 'S131', 'Every fetch reads every partition.', [
    readSet,
    'if (!isAtRest(read, result))',
    '',
  ]),
  mutant('exceed-budget', 'S131', 'No session is evicted.', [
    cache,
    'this.#bytes > this.#budgetBytes',
    'false',
  ]),
  mutant('evict-oldest', 'S131', "A client's large sessions displace another's small one.", [
    cache,
    '([, size]) => size',
    '() => 0',
  ]),
  mutant('evict-any-principal', 'S131', "One principal's sessions displace another's.", [
    cache,
    '(held) => held.bytes',
    '() => 0',
  ]),
];
