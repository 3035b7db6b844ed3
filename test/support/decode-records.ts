import { eachRecord, type MetadataRecord } from '../../proto/metadata/records.ts';

/** Decodes a metadata change eagerly, so that malformed bytes throw here. */
export function decodeRecords(bytes: Uint8Array): MetadataRecord[] {
  return [...eachRecord(bytes)];
}
