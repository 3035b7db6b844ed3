/** The manifest of a tiered partition as plain data, for cores, which import no codecs. */
export type { Extent, Manifest } from '../generated/highwater/tiering/v1/bucket.ts';
