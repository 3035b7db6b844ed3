/**
 * Branded types for offsets, epochs and terms: counters that must never be confused.
 *
 * They are JavaScript numbers, exact up to 2^53 - 1, and decoders reject anything larger. `bigint`
 * appears only in the public client API.
 */
import { type BrandedNumber, checkInteger } from './ids.ts';

/** The position of a record in its partition. */
export type Offset = BrandedNumber<'Offset'>;
/** Increases with each leader election of a partition (rule only-controller-elects). */
export type LeaderEpoch = BrandedNumber<'LeaderEpoch'>;
/** The version of a partition's metadata. ISR changes compare-and-set on it (rule proposals-need-current-epochs). */
export type PartitionEpoch = BrandedNumber<'PartitionEpoch'>;
/** Identifies a broker registration by the metadata revision that granted it (rule broker-epochs-increase). */
export type BrokerEpoch = BrandedNumber<'BrokerEpoch'>;
/** A Raft term of the controller quorum. */
export type Term = BrandedNumber<'Term'>;
/** Position of an entry in the quorum log, from 1; 0 means "before the first". */
export type LogIndex = BrandedNumber<'LogIndex'>;
/** A metadata version: the index of the last quorum log entry applied to an image. */
export type Revision = BrandedNumber<'Revision'>;
/** Generation of an idempotent producer. */
export type ProducerEpoch = BrandedNumber<'ProducerEpoch'>;

export const offset = (value: number): Offset => checkInteger(value, 0, 'an offset') as Offset;
export const leaderEpoch = (value: number): LeaderEpoch =>
  checkInteger(value, 0, 'a leader epoch') as LeaderEpoch;
export const partitionEpoch = (value: number): PartitionEpoch =>
  checkInteger(value, 0, 'a partition epoch') as PartitionEpoch;
export const brokerEpoch = (value: number): BrokerEpoch =>
  checkInteger(value, 0, 'a broker epoch') as BrokerEpoch;
export const term = (value: number): Term => checkInteger(value, 0, 'a term') as Term;
export const logIndex = (value: number): LogIndex =>
  checkInteger(value, 0, 'a log index') as LogIndex;
export const revision = (value: number): Revision =>
  checkInteger(value, 0, 'a revision') as Revision;
export const producerEpoch = (value: number): ProducerEpoch =>
  checkInteger(value, 0, 'a producer epoch') as ProducerEpoch;

/** The offset `count` records after `start`. */
export const offsetAfter = (start: Offset, count: number): Offset => offset(start + count);

export function minOffset(a: Offset, b: Offset): Offset {
  return a < b ? a : b;
}
