/** Messages and limits shared by the log benchmark and its two workers. */
import type { FlushMode } from '../../proto/model/acks.ts';

/** `append` streams to one log. `rounds` spreads `roundBytes` over many logs and waits for all. */
export type LogRequest =
  | {
      readonly kind: 'append';
      readonly path: string;
      readonly flush: FlushMode;
      readonly batchBytes: number;
      readonly totalBytes: number;
      /** Maximum bytes per write call. */
      readonly writeBytes: number;
    }
  | {
      readonly kind: 'rounds';
      readonly path: string;
      readonly logs: number;
      readonly roundBytes: number;
      readonly rounds: number;
    }
  | { readonly kind: 'fill'; readonly path: string; readonly totalBytes: number }
  | { readonly kind: 'read'; readonly path: string }
  | { readonly kind: 'create'; readonly path: string; readonly logs: number }
  | { readonly kind: 'start'; readonly path: string; readonly idleMs: number };

/** Bytes moved and how long it took. */
export interface LogResponse {
  readonly bytes: number;
  readonly seconds: number;
  readonly cpuSeconds: number;
  /** Verification failures. Empty for a valid round. */
  readonly errors: readonly string[];
  /** For `start` requests: idle CPU as a percentage of one core. */
  readonly idlePercent?: number;
}

/** Limit on bytes appended but not yet stored, for both contenders. */
export const windowBytes = 8 * 1024 * 1024;

/** Maximum bytes per write call, for both contenders. */
export const groupBytes = 2 * 1024 * 1024;
