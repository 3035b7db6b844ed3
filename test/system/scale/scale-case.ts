/** The interface between the scale test and one of its cases. */
import type { Client } from '../../../client/index.ts';
import type { ProcessCluster } from '../../support/process-cluster.ts';

export interface ScaleCase {
  /** Completes "holds 20,000", as in `written partitions`. */
  readonly unit: string;
  readonly fullSize: number;
  /** The nodes' limit on file descriptors at this size. By default they inherit it. */
  fileLimit?(size: number): number;
  /** Puts the load on a healthy cluster. Rejects if anything is refused. */
  load(context: ScaleContext): Promise<HeldLoad>;
}

export interface ScaleContext {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly size: number;
}

export interface HeldLoad {
  /**
   * Uses the load, and rejects if any of it is lost or refused. It is called after loading, while the
   * killed node is down, and after the full restart.
   */
  check(): Promise<void>;
  close?(): Promise<void>;
}

/** Only ends a run that hangs, so it leaves room for a slow machine. */
export const patienceMs = 600_000;
