import { describe, expect, it } from 'vitest';
import { type MemberResponse, MemberStream } from '../../../../broker/api/group/member-stream.ts';
import type { ClientStream } from '../../../../broker/api/request.ts';
import type { GroupCoordinator } from '../../../../broker/coordinator/group/group-coordinator.ts';
import type { GroupCoordinators } from '../../../../broker/coordinator/group/group-coordinators.ts';
import type { MemberConnection } from '../../../../broker/coordinator/group/member-sessions.ts';
import { emptyImage, type MetadataImage } from '../../../../proto/metadata/image.ts';
import {
  type PartitionKey,
  partitionKey,
  partitionNumber,
  type TopicId,
} from '../../../../proto/model/ids.ts';
import {
  imageWithTopics,
  joinRequest,
  topicIdFor,
} from '../../coordinator/group/group-builders.ts';

/** A joined member on a stream whose send buffer the test can fill and drain. */
function joined(image: MetadataImage = emptyImage) {
  const sent: MemberResponse[] = [];
  const errors: unknown[] = [];
  let canSend = true;
  let connection: MemberConnection | undefined;
  const owned = { isAccepted: false, reports: 0, last: new Set<PartitionKey>() };
  const stream = {
    send(message: MemberResponse) {
      sent.push(message);
      return canSend;
    },
    cancel: (error) => void errors.push(error),
  } as ClientStream<MemberResponse>;
  const coordinator = {
    join: (_group: string, _member: unknown, assignedGenerations: MemberConnection) =>
      (connection = assignedGenerations),
    heartbeat: (_group: string, _member: string, respond?: () => void) => respond?.(),
    reportOwned: (_group: string, { partitions }: { readonly partitions: Set<PartitionKey> }) => {
      owned.reports++;
      owned.last = partitions;
      return owned.isAccepted;
    },
  } as unknown as GroupCoordinator;
  const groupCoordinators = { of: () => coordinator } as unknown as GroupCoordinators;
  const session = new MemberStream(stream, {
    groupCoordinators,
    metadata: { image, isStale: false },
    principal: 'anonymous',
    authorize: () => undefined,
  });
  session.onRequest({ kind: 'join', group: 'g', join: joinRequest('m', []) });
  return {
    sent,
    errors,
    owned,
    session,
    assign: (generation: number) => connection?.assign(generation, new Map()),
    fill: () => (canSend = false),
    drain: () => {
      canSend = true;
      session.onDrain();
    },
  };
}

describe('consumer group member stream', () => {
  it('buffers only the latest assignment while the member is not reading', () => {
    const { sent, session, assign, fill, drain } = joined();
    fill();
    assign(1);
    assign(2);
    session.onRequest({ kind: 'heartbeat' });
    assign(3);
    expect(sent).toMatchObject([{ kind: 'assignment', generation: 1 }]);
    drain();
    expect(sent.slice(1)).toMatchObject([{ kind: 'assignment', generation: 3 }]);
    assign(4);
    expect(sent.slice(2)).toMatchObject([{ kind: 'assignment', generation: 4 }]);
  });

  it('resubmits the partitions a member owns on each heartbeat until the coordinator accepts them', () => {
    const { owned, session } = joined();
    const beat = (): void => session.onRequest({ kind: 'heartbeat' });
    beat();
    expect(owned.reports).toBe(0);
    session.onRequest({ kind: 'owned', generation: 1, partitions: [] });
    beat();
    owned.isAccepted = true;
    beat();
    beat();
    expect(owned.reports).toBe(3);
  });

  it('resolves topic names in the list of partitions that a member owns', () => {
    const { session, owned } = joined(imageWithTopics({ a: 2 }));
    const held = {
      topicId: '' as TopicId,
      topic: 'a',
      partitions: [partitionNumber(1)],
      assignedGenerations: [],
    };
    session.onRequest({ kind: 'owned', generation: 1, partitions: [held] });
    expect(owned.last).toEqual(new Set([partitionKey(topicIdFor('a'), 1)]));
  });

  it.each([
    ['accepts a second join with other topics', 'g', joinRequest('m', ['other']), []],
    [
      'rejects a second join as another member',
      'g',
      joinRequest('other', []),
      [{ code: 'INVALID_REQUEST' }],
    ],
    [
      'rejects a second join to another group',
      'other',
      joinRequest('m', []),
      [{ code: 'INVALID_REQUEST' }],
    ],
  ])('%s', (_, group, join, expected) => {
    const { session, errors } = joined();
    session.onRequest({ kind: 'join', group, join });
    expect(errors).toMatchObject(expected);
  });
});
