/**
 * (image, change) → image: the one place that says what a committed record means.
 *
 * Invariants: (1) deterministic: equal images and equal records give equal images on every node
 * (rule B4.13); (2) a change with a bad record changes nothing but the revision, and is reported;
 * (3) the image before is untouched.
 */
import type { MetadataRecord } from '../generated/highwater/metadata/v1/records.ts';
import { featureLevels } from '../model/feature-levels.ts';
import { invariant } from '../model/invariant.ts';
import type { Revision } from '../model/offset.ts';
import { type ImageDraft, openDraft, sealDraft } from './draft.ts';
import { emptyImage, type MetadataImage } from './image.ts';
import { type RecordKind, recordVersion } from './records.ts';
import { replayBroker } from './replay-brokers.ts';
import { replayCluster } from './replay-cluster.ts';
import { replayTopic } from './replay-topics.ts';

/** What became of a change. */
export interface Replayed {
  readonly image: MetadataImage;
  /** Set if the change was refused as a whole. */
  readonly refused: RefusedChange | undefined;
}

/**
 * `isUnreadable`: another version wrote it. A node that meets such a record cannot follow any further
 * and must stop; a bad record, in contrast, is bad on every node alike.
 */
export interface RefusedChange {
  readonly isUnreadable: boolean;
  readonly index: number;
  readonly kind: RecordKind | 'unknown';
  readonly reason: string;
}

/** Folds one change. `revision` is the index of its entry, greater than that of the image. */
export function replay(
  image: MetadataImage,
  revision: Revision,
  records: Iterable<MetadataRecord>,
): Replayed {
  invariant(revision > image.revision, 'a change is folded once, in order');
  const draft = openDraft(image, revision);
  const refused = replayAll(draft, records);
  return refused === undefined
    ? { image: sealDraft(draft), refused }
    : { image: Object.freeze({ ...image, revision }), refused };
}

/**
 * Rebuilds an image from the records of a snapshot. Whoever made it holds what it says, so a record that is
 * refused here was accepted by another version. Nothing can be put in the place of the whole: whoever went
 * on without it would take every topic for deleted.
 */
export function replaySnapshot(revision: Revision, records: Iterable<MetadataRecord>): Replayed {
  const draft = openDraft(emptyImage, revision);
  const refused = replayAll(draft, records);
  return refused === undefined
    ? { image: sealDraft(draft), refused }
    : { image: emptyImage, refused: { ...refused, isUnreadable: true } };
}

/**
 * Why this node has to end, or undefined. A record of a later version ends it: it cannot know what it would mean to
 * skip it. So does a feature level that it does not speak, before there is such a record: until then a controller
 * would vote and decide as before, and a broker ask in vain to be registered.
 */
export function whyUnreadable({ image, refused }: Replayed): string | undefined {
  const { featureMax } = featureLevels;
  if (image.featureLevel > featureMax)
    return `the cluster is at feature level ${image.featureLevel}; this version speaks up to ${featureMax}: start a later one`;
  if (refused?.isUnreadable !== true) return undefined;
  return `the metadata has a record that this version cannot read: ${refused.reason}`;
}

/** Folds records into the draft until one is refused. */
function replayAll(
  draft: ImageDraft,
  records: Iterable<MetadataRecord>,
): RefusedChange | undefined {
  let index = 0;
  for (const one of records) {
    const refused = replayOne(draft, one, index++);
    if (refused !== undefined) return refused;
  }
  return undefined;
}

function replayOne(
  draft: ImageDraft,
  one: MetadataRecord,
  index: number,
): RefusedChange | undefined {
  const { body, version } = one;
  if (body === undefined || version !== recordVersion) {
    const what =
      version === recordVersion
        ? 'one of a kind that only a later version knows'
        : `one of format ${version}, not ${recordVersion}`;
    // Of a refused snapshot there is no image that would tell the level.
    const reason = `${what}, at feature level ${draft.featureLevel}`;
    return { isUnreadable: true, index, kind: body?.kind ?? 'unknown', reason };
  }
  const reason = replayBody(draft, body);
  return reason === undefined ? undefined : { isUnreadable: false, index, kind: body.kind, reason };
}

/** A sentence about what is wrong with the record, or undefined and the draft has it. */
function replayBody(
  draft: ImageDraft,
  body: NonNullable<MetadataRecord['body']>,
): string | undefined {
  switch (body.kind) {
    case 'brokerRegistered':
    case 'brokerFenced':
    case 'brokerUnfenced':
    case 'brokerStopping':
    case 'brokerIntentChanged':
    case 'brokerStamped':
    case 'brokerRemoved':
      return replayBroker(draft, body);
    case 'topicCreated':
    case 'topicDeleted':
    case 'topicConfigChanged':
    case 'partitionsAdded':
    case 'partitionChanged':
    case 'roundOpened':
    case 'partitionElected':
      return replayTopic(draft, body);
    case 'clusterFormed':
    case 'featureLevelFinalised':
    case 'votersChanged':
    case 'producerIdsAllocated':
    case 'requestDone':
      return replayCluster(draft, body);
  }
}
