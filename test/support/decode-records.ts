import { eachRecord, type MetadataRecord } from '../../proto/metadata/records.ts';

/** All records of a change at once: bad bytes throw here, and not where the records are used. */
export function decodeRecords(bytes: Uint8Array): MetadataRecord[] {
  return [...eachRecord(bytes)];
}
