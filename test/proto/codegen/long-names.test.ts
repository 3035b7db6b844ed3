/** V8 hashes a long text by its length alone: in a set or a map each is compared with all others of that length. */
import { expect, it } from 'vitest';
import { Writer } from '../../../proto/codegen/runtime.ts';
import { CreateTopicRequest } from '../../../proto/generated/highwater/v1/admin.ts';
import { MemberHello } from '../../../proto/generated/highwater/v1/group.ts';
import {
  GetMetadataRequest,
  WatchMetadataRequest,
} from '../../../proto/generated/highwater/v1/metadata.ts';
import { limits } from '../../../proto/model/limits.ts';

type Write = (writer: Writer, name: string) => unknown;

it.each<[string, { decode(bytes: Uint8Array): unknown }, Write]>([
  ['topics that are asked for', GetMetadataRequest, (to, name) => to.uint32(10).string(name)],
  ['topics that are watched', WatchMetadataRequest, (to, name) => to.uint32(18).string(name)],
  ['topics of a member', MemberHello, (to, name) => to.uint32(34).string(name)],
  [
    'settings',
    CreateTopicRequest,
    (to, name) => to.uint32(42).fork().uint32(10).string(name).ldelim(),
  ],
])('many names of one hash are refused as %s', (_, codec, write) => {
  const decoding = (count: number, length: number) => () => {
    const writer = Writer.create();
    for (let at = 0; at < count; at++) write(writer, String(at).padStart(length, 'x'));
    codec.decode(writer.finish());
  };
  expect(decoding(100, 16_384)).toThrow(expect.objectContaining({ code: 'INVALID_REQUEST' }));
  expect(decoding(100, 16_383)).not.toThrow();
  expect(decoding(limits.maxMessageLongNames, 16_384)).not.toThrow();
});
