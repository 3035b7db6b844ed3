/** Acknowledgement levels, weakest first. Each produce request chooses its own. */
export const acksLevels = ['none', 'leader', 'semi-sync', 'all'] as const;

/**
 * When a write is acknowledged. See docs/guarantees.md for the failures that each level survives.
 *
 * - `none`: once it is sent.
 * - `leader`: once the leader has stored it.
 * - `semi-sync`: once k members of the committed ISR, including the leader, have stored it.
 * - `all`: once every member of the maximal ISR (including pending additions) has stored it.
 */
export type Acks = (typeof acksLevels)[number];

/** When a replica counts bytes as stored: after fdatasync (`ack`) or in the page cache (`os`). */
export type FlushMode = 'ack' | 'os';
