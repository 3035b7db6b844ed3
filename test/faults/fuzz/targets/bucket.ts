/** Fuzz targets for the formats of tiered storage. */

import {
  buildPage,
  decodeBlockBatches,
  decodeManifest,
  decodeObjectIndex,
  decodePage,
  encodeManifest,
} from '../../../../broker/tiering/bucket-format.ts';
import { appendPage } from '../../../../broker/tiering/core/manifest.ts';
import { ObjectIndex, Page } from '../../../../proto/generated/highwater/tiering/v1/bucket.ts';
import { sampleManifest, sampleObject } from '../../../broker/tiering/fixtures.ts';
import type { FuzzTarget } from '../runner.ts';
import { checkDecoder } from './decoder-invariants.ts';
import { repairTrailingCrc } from './stored-files.ts';

const manifest = sampleManifest(1, 1, 3);
const page = buildPage(manifest);
const { extent, parts } = sampleObject();

export const manifestTarget: FuzzTarget = {
  name: 'bucket-manifest',
  seeds: async () =>
    [sampleManifest(), manifest, appendPage(manifest, page.extent)].map(encodeManifest),
  repair: repairTrailingCrc,
  check: (input) => checkDecoder({ decode: decodeManifest, encode: encodeManifest }, input),
};

export const pageTarget: FuzzTarget = {
  name: 'bucket-page',
  seeds: async () => [page.bytes],
  check: (input) =>
    checkDecoder(
      {
        decode: (bytes) => decodePage(bytes, page.extent),
        encode: (decoded) => Buffer.concat(Page.encode(decoded)),
      },
      input,
    ),
};

export const objectIndexTarget: FuzzTarget = {
  name: 'bucket-index',
  seeds: async () => parts.slice(-2, -1),
  check: (input) =>
    checkDecoder(
      {
        decode: (bytes) => decodeObjectIndex(bytes, extent),
        encode: (index) => Buffer.concat(ObjectIndex.encode(index)),
      },
      input,
    ),
};

export const blockTarget: FuzzTarget = {
  name: 'bucket-block',
  seeds: async () => [Buffer.concat(parts, extent.bytes)],
  check: (input) =>
    checkDecoder(
      { decode: (bytes) => decodeBlockBatches(bytes, extent), encode: ({ bytes }) => bytes },
      input,
    ),
};
