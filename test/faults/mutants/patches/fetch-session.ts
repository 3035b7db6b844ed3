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
  mutant(
    'accept-any-epoch',
    'sessions-match-full-fetches',
    'A session continues after a lost request or response.',
    [rules, 'request.sessionEpoch !== this.#nextEpoch', 'false'],
  ),
  mutant(
    'accept-any-id',
    'sessions-match-full-fetches',
    "A request for another session changes the connection's own.",
    [rules, 'this.#id === 0 || request.sessionId !== this.#id', 'this.#id === 0'],
  ),
  mutant(
    'ignore-seek',
    'sessions-match-full-fetches',
    'An idle partition stays idle at a new offset.',
    [rules, 'known?.fetchOffset === fetchOffset &&', 'known !== undefined &&'],
  ),
  mutant(
    'omit-new-log-start',
    'sessions-match-full-fetches',
    'A response leaves out a new log start offset.',
    [rules, '|| logStartOffset !== entry.logStartOffset', ''],
  ),
  mutant(
    'omit-new-watermark',
    'sessions-match-full-fetches',
    'A response leaves out a new high watermark.',
    [rules, 'highWatermark !== entry.highWatermark ||', ''],
  ),
  mutant(
    'omit-old-records',
    'sessions-match-full-fetches',
    'A response has records only with new offsets.',
    [rules, '(result.records?.length ?? 0) > 0 ||', ''],
  ),
  mutant(
    'omit-redirect',
    'sessions-match-full-fetches',
    'A response has a redirect only with new offsets.',
    [rules, '|| result.preferredReadReplica !== undefined', ''],
  ),
  mutant('omit-failure', 'sessions-match-full-fetches', 'A new partition that fails is left out.', [
    rules,
    'result.errorCode !== undefined ||',
    '',
  ]),
  mutant(
    'keep-forgotten',
    'sessions-match-full-fetches',
    'A partition is still read after the client has removed it.',
    [sessions, 'for (const entry of removed) reads.delete(entry);', ''],
  ),
  mutant(
    'ignore-isolation',
    'sessions-match-full-fetches',
    'Idle partitions stay idle at another isolation level.',
    [sessions, 'request.isolationLevel !== session.isolationLevel ||', ''],
  ),
  mutant(
    'rest-unread',
    'sessions-match-full-fetches',
    'A partition becomes idle although its read was cut short.',
    [readSet, 'return caughtUp && batchBytes === 0', 'return batchBytes === 0'],
  ),
  mutant(
    'sleep-through-change',
    'sessions-match-full-fetches',
    'An idle partition does not wake a waiting fetch.',
    [readSet, 'this.#onDue?.();', ''],
  ),
  mutant(
    'ignore-metadata',
    'sessions-match-full-fetches',
    'An idle partition misses a new follower in its rack.',
    [readSet, 'this.#metadataOf(replica) !== metadata', 'false'],
  ),
  mutant(
    'serve-in-fixed-order',
    'sessions-match-full-fetches',
    'A busy partition starves the others.',
    [
      readSet,
      '[...this.#taken, ...this.#due, ...served]',
      '[...served, ...this.#taken, ...this.#due]',
    ],
  ),
  mutant(
    'hide-local-deletion',
    'sessions-match-full-fetches',
    'A replica does not report a new log start offset.',
    ['broker/replication/replica-retention.ts', 'replica.reader.notify();', ''],
  ),
  mutant(
    'hide-remote-deletion',
    'sessions-match-full-fetches',
    'A replica does not report a new start of its bucket.',
    [
      'broker/tiering/tiered-partition.ts',
      'this.#replica.reader.logStartOffset !== logStartOffset',
      'false',
    ],
  ),
  mutant('read-everything', 'fetch-sessions-are-bounded', 'Every fetch reads every partition.', [
    readSet,
    'if (!isAtRest(read, result))',
    '',
  ]),
  mutant('exceed-budget', 'fetch-sessions-are-bounded', 'No session is evicted.', [
    cache,
    'this.#bytes > this.#budgetBytes',
    'false',
  ]),
  mutant(
    'evict-oldest',
    'fetch-sessions-are-bounded',
    "A client's large sessions displace another's small one.",
    [cache, '([, size]) => size', '() => 0'],
  ),
  mutant(
    'evict-any-principal',
    'fetch-sessions-are-bounded',
    "One principal's sessions displace another's.",
    [cache, '(held) => held.bytes', '() => 0'],
  ),
];
