/**
 * The failure lab, as its page and its worker see each other. The worker runs a cluster on virtual
 * time, and reports the same facts as a lesson. It only moves forward, and only when it is asked to.
 */

import type { Fact, Party } from '../../console/lesson-messages.ts';
import type { NetworkPreset } from '../../testing/network.ts';

export { networkPresets } from '../../testing/network.ts';

export const consistencies = ['any', 'session', 'leader', 'linearizable'] as const;

export interface ReadSettings {
  readonly readFrom: 'leader' | number;
  readonly consistency: (typeof consistencies)[number];
}

/** The two strongest consistencies always go to the leader. */
export function readsFromLeader({ readFrom, consistency }: ReadSettings): boolean {
  return readFrom === 'leader' || consistency === 'leader' || consistency === 'linearizable';
}

/** The choices that can change during a run. */
export interface LabSettings extends ReadSettings {
  readonly acks: 'leader' | 'semi-sync' | 'all';
  readonly minIsr: number;
  readonly flush: 'ack' | 'os';
  readonly maxLagMs: number;
  readonly network: NetworkPreset;
}

export type NodeAction = 'crash' | 'cut-power' | 'freeze' | 'resume' | 'restart' | 'wipe';

/** An action that does not apply, such as freezing a node that is down, is narrated and does nothing. */
export type Action =
  | { readonly kind: 'send' }
  /** The consumer reads the whole log once, as the producer's user would. */
  | { readonly kind: 'read' }
  /** 0 stops the stream. */
  | { readonly kind: 'stream'; readonly perSecond: number }
  /** `restart` starts a node that is down, and first shuts down one that runs. `wipe` leaves it down. */
  | { readonly kind: NodeAction; readonly node: number }
  /** 0 makes the disk fast again. */
  | { readonly kind: 'slow-disk'; readonly node: number; readonly flushMs: number }
  | (Links & { readonly kind: 'cut' | 'heal' })
  /** Adds to the delay of the network preset, until the link is healed. */
  | (Links & { readonly kind: 'delay'; readonly delayMs: number })
  | { readonly kind: 'heal-all' }
  | { readonly kind: 'configure'; readonly settings: Partial<LabSettings> }
  /** An operator's unclean election, for a partition that waits. */
  | { readonly kind: 'force-election' };

/** The links from one party to some others, and back unless `isOneWay` is set. */
export interface Links {
  readonly from: Party;
  readonly to: readonly Party[];
  readonly isOneWay?: boolean | undefined;
}

export type TimedAction = Action & { readonly atMs: number };

/** Everything that decides a run. Time 0 is when the cluster is ready, with node 1 as the leader. */
export interface Scenario {
  /** Another version of Highwater may play the same scenario differently. */
  readonly version: string;
  readonly seed: number;
  /** The brokers are nodes 1 and up. Three controllers follow them. */
  readonly brokers: number;
  /** The partition is on this many brokers, from node 1 up. */
  readonly replicas: number;
  readonly settings: LabSettings;
  /** In time order. */
  readonly actions: readonly TimedAction[];
  /** How far the run had got when it was saved. The page pauses there. */
  readonly endMs?: number;
}

/** The data that the lab's file embeds for its page. */
export interface LabData {
  readonly version: string;
  /** A data URL. */
  readonly icon: string;
  /** The source of the worker. */
  readonly worker: string;
}

export const labLimits = {
  minBrokers: 3,
  maxBrokers: 5,
  durationMs: 1_800_000,
  actions: 1_000,
  recordsPerSecond: 10,
  minLagMs: 100,
  /** For a delay, a flush and the lag limit. */
  waitMs: 60_000,
  /** Of a scenario's JSON. */
  characters: 200_000,
} as const;

/** A worker serves one run, and answers each request with one `LabProgress`, in order. */
export type LabRequest =
  /** Starts the cluster, and responds at time 0. */
  | { readonly kind: 'open'; readonly scenario: Scenario }
  | {
      readonly kind: 'advance';
      readonly untilMs: number;
      /**
       * Ends early at the first moment at which a message other than a heartbeat leaves or arrives or
       * something is narrated (`message`), or only when something is narrated (`narration`).
       */
      readonly stopAt?: 'message' | 'narration' | undefined;
      /** Heartbeats are recorded only while this is set. They do not change the run or its trace. */
      readonly showsHeartbeats?: boolean | undefined;
    }
  /** Acts now, and drops the scenario's later actions. Acting in the past takes a new worker. */
  | { readonly kind: 'act'; readonly action: Action };

export interface LabProgress {
  readonly nowMs: number;
  /** The new facts, in time order. */
  readonly facts: readonly Fact[];
  /** A hash of the run so far. It does not depend on the steps in which time has advanced. */
  readonly trace: string;
  /** Set once a safety invariant has failed or the cluster has thrown an error. Time then stands still. */
  readonly failure?: string | undefined;
}
