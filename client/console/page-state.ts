/** The state shared by all views, and the interface that a view implements. */
import type { ControlledNode } from '../../proto/console/messages.ts';
import { type ClusterState, emptyState } from './core/cluster-state.ts';
import { createHistory, type PartitionHistory } from './core/partition-history.ts';
import { createRateMeter, type RateMeter } from './core/rates.ts';

export interface PageState {
  readonly cluster: ClusterState;
  readonly rates: RateMeter;
  readonly history: PartitionHistory;
  /** Fault injection controls by node ID. Empty if the server offers none. */
  controls: ReadonlyMap<number, ControlledNode>;
}

export function createPageState(): PageState {
  return {
    cluster: emptyState(),
    rates: createRateMeter(),
    history: createHistory(),
    controls: new Map(),
  };
}

/** A page of the console. It is created on navigation and updated when the state changes. */
export interface View {
  readonly element: HTMLElement;
  readonly title: string;
  update(): void;
  /** Key of the partition on display, whose lag is sampled even in a large cluster. */
  readonly focusedPartition?: () => string | undefined;
  /** Called when the theme changes. */
  repaint?(): void;
  close?(): void;
}
