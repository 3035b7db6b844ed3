/** Reads the cluster's event journal, to narrate a lesson and to inspect its elections. */
import type { Client, ClusterEvent } from '../../client/index.ts';
import type { TopicPartition } from '../../proto/model/ids.ts';
import { until } from '../testing/cluster-view.ts';

const retryMs = 200;
/** Routine events that would only add noise to every lesson. */
const hiddenKinds = new Set([
  'cluster-formed',
  'broker-registered',
  'topic-created',
  'features-finalized',
  'broker-intent-changed',
]);

/** Reports each event once until closed, continuing across controller failovers. */
export function followJournal(
  client: Client,
  onEvent: (event: ClusterEvent) => void,
): { close(): Promise<void> } {
  const stop = new AbortController();
  const ended = follow(client, onEvent, stop.signal);
  return {
    async close() {
      stop.abort();
      await ended;
    },
  };
}

async function follow(
  client: Client,
  onEvent: (event: ClusterEvent) => void,
  signal: AbortSignal,
): Promise<void> {
  const seen = new Set<string>();
  while (!signal.aborted) {
    try {
      for await (const event of client.admin.events({ follow: true, signal })) {
        const key = `${event.timestampMs} ${event.kind} ${event.subject}`;
        if (seen.has(key)) continue;
        seen.add(key);
        // One failed node causes a dozen elections in internal topics, which would bury the story.
        if (!hiddenKinds.has(event.kind) && !event.subject.startsWith('__')) onEvent(event);
      }
    } catch {
      // The broker or the active controller is gone. Retry with the next one.
    }
    await new Promise((resolve) => setTimeout(resolve, retryMs));
  }
}

/** For example `leader-elected orders/0: leader-lost (leader 3; leaderEpoch 2; …)`. */
export function formatEvent({ kind, subject, reason, details }: ClusterEvent): string {
  const summary = Object.entries(details)
    .filter(([, value]) => value !== '')
    .map(([name, value]) => `${name} ${value.replace(/^(\d+)\.\d+$/, '$1')}`)
    .join('; ');
  const cause = reason === '' ? '' : `: ${reason}`;
  return `${kind} ${subject}${cause}${summary === '' ? '' : ` (${summary})`}`;
}

/** One replica's election report. */
export interface ObservedReport {
  readonly node: number;
  /** The verified epoch: the latest in which the replica had all that the leader started with. */
  readonly epoch: number;
  readonly end: number;
  readonly isSuspect: boolean;
}

export interface ObservedElection {
  readonly leader: number;
  readonly epoch: number;
  readonly reports: readonly ObservedReport[];
  /** The non-suspect replica with the best report, which should have won. */
  readonly best: number;
}

/** Waits for the journal to record an election of the partition in a later epoch. */
export async function waitForElection(
  client: Client,
  target: TopicPartition,
  epoch: number,
): Promise<ObservedElection> {
  const subject = `${target.topic}/${target.partition}`;
  const found = await until(
    async () => {
      for await (const event of client.admin.events({ subject })) {
        const election = parseElection(event);
        if (election !== undefined && election.epoch > epoch) return election;
      }
      return undefined;
    },
    (election) => election !== undefined,
    `an election of ${subject} after epoch ${epoch}`,
  );
  return found ?? { leader: 0, epoch: 0, reports: [], best: 0 };
}

/** Returns undefined if the event is not an election. */
export function parseElection({ kind, details }: ClusterEvent): ObservedElection | undefined {
  if (kind !== 'leader-elected' && kind !== 'unclean-election') return undefined;
  const reports = parseReports(details['reports'] ?? '');
  const [best] = reports
    .filter(({ isSuspect }) => !isSuspect)
    .toSorted((a, b) => b.epoch - a.epoch || b.end - a.end);
  const leader = Number(details['leader'] ?? 0);
  // In a tie, any of the best replicas may win.
  const winner = reports.find(({ node }) => node === leader);
  const isBest = winner?.epoch === best?.epoch && winner?.end === best?.end;
  return {
    leader,
    epoch: Number(details['leaderEpoch'] ?? 0),
    reports,
    best: isBest ? leader : (best?.node ?? 0),
  };
}

/** Parses text such as `1: epoch 4 end 100, 3: epoch 3 end 120 suspect`. */
function parseReports(text: string): ObservedReport[] {
  return Array.from(
    text.matchAll(/(\d+): epoch (\d+) end (\d+)( suspect)?/g),
    ([, node, epoch, end, suspect]) => ({
      node: Number(node),
      epoch: Number(epoch),
      end: Number(end),
      isSuspect: suspect !== undefined,
    }),
  );
}
