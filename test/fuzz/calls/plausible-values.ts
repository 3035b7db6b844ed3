/** Values that get a call past its first checks: names of what there is, small numbers, settings at their bounds. */
import type protobuf from 'protobufjs';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { SettingType } from '../../../proto/model/setting.ts';
import { topicSettings } from '../../../proto/model/topic-settings.ts';
import { oneOf, several } from '../network/attack.ts';
import type { FuzzRandom } from '../random.ts';
import type { Chosen } from '../targets/sample-messages.ts';

/** Calls may do to these what they like. */
export const topicNames = ['one', 'two', 'three'];
export const groupNames = ['red', 'green'];
/** Without flushes, a partition whose replicas have all lost their power waits for an operator. */
const settable = topicSettings.filter(({ name }) => name !== 'flush');
const members = ['anna', 'bert'];

/** One field in twelve is left to chance, which likes the edges of its type. */
export function plausibleValues(image: MetadataImage, random: FuzzRandom): Chosen {
  const topic = random.below(8) === 0 ? '__groups' : oneOf(random, topicNames);
  const topicId = [...image.topics.values()].find(({ name }) => name === topic)?.topicId ?? null;
  const node = () => 1 + random.below(4);
  const maybe = (value: unknown) => (random.below(3) === 0 ? value : null);
  const byName: Readonly<Record<string, () => unknown>> = {
    topic: () => topic,
    name: () => topic,
    topic_id: () => topicId,
    topics: () => several(random.below(3), () => oneOf(random, topicNames)),
    topic_pattern: () => maybe(oneOf(random, ['t.*', '.*', '(', 'one|two'])),
    group: () => oneOf(random, groupNames),
    member: () => oneOf(random, ['', ...members]),
    instance: () => maybe(oneOf(random, members)),
    assignor: () => null,
    session_timeout_ms: () => oneOf(random, [0, 1_000, 10_000]),
    address: () => `host-${node()}:9093`,
    node_id: node,
    leader: node,
    replicas: () => [...new Set(several(random.below(5), node))],
    config: () => settings(random),
    set: () => settings(random),
    reset: () => maybe([oneOf(random, topicSettings).name]),
    ...Object.fromEntries(
      ['assignment', 'expected_replicas', 'expected_candidates', 'batches', 'batch_bytes'].map(
        (name) => [name, () => null],
      ),
    ),
  };
  return (field) => {
    // Thousands of partitions are allowed, and take their time.
    if (field.name === 'partitions' && isNumber(field) && !field.repeated)
      return oneOf(random, [0, 1, 2, 3, 5, 2 ** 31]);
    // Or soon no topic is left to write to.
    if (field.parent?.name === 'DeleteTopicRequest' && random.below(4) > 0) return undefined;
    if (random.below(12) === 0) return undefined;
    if (field.name === 'request_id' && !isNumber(field)) return requestId(random);
    const isList = field.name !== 'replicas' || field.repeated;
    const named = isList ? byName[field.name] : undefined;
    if (named !== undefined) return named();
    if (field.type === 'int64') return oneOf(random, [null, 0, 2 ** 53 - 1, -1, -2, -(2 ** 53)]);
    if (!isNumber(field)) return undefined;
    if (field.repeated) return several(random.below(3), () => random.below(3));
    if (field.name.endsWith('_ms')) return oneOf(random, [0, 1, 500]);
    return field.options?.['proto3_optional'] === true ? maybe(random.below(4)) : random.below(4);
  };
}

function isNumber({ type }: protobuf.Field): boolean {
  return /^u?int(32|64)$/.test(type);
}

/** Now and then that of an earlier call, which may have been another one. */
function requestId(random: FuzzRandom): string {
  return `00000000-0000-4000-8000-${String(random.below(500)).padStart(12, '0')}`;
}

function settings(random: FuzzRandom): Record<string, string> {
  const rows = several(random.below(4), () => oneOf(random, settable));
  return Object.fromEntries(
    rows.map(({ name, type: form }) => [name, oneOf(random, edgesOf(form))]),
  );
}

function edgesOf(form: SettingType): readonly string[] {
  if (form.kind === 'choice') return form.values;
  if (form.kind !== 'integer') return ['0', '1', '32', 'true'];
  return [form.min, form.min + 1, form.min + 2, form.max].map(String);
}
