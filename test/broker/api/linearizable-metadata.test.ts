/** A broker that is behind does not tell of the metadata what others have moved on from. */
import { expect, it } from 'vitest';
import { ActiveController } from '../../../broker/api/active-controller.ts';
import { registerMetadata } from '../../../broker/api/metadata-service.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import {
  type MetadataUpdate,
  metadataService,
} from '../../../proto/generated/highwater/v1/metadata.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { revision } from '../../../proto/model/offset.ts';
import { after, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { KnownMetadata } from './known-metadata.ts';

it('a linearizable question is answered once the broker knows what was committed before it', async () => {
  const bed = new MemoryRpcFixture();
  const known = new KnownMetadata();
  const next = after(known.image, topicWith(state([1, 2])));
  const controller = new ActiveController({
    links: { call: () => Promise.resolve({ revision: next.revision }) } as never,
    source: { activeController: nodeId(1), isOver: false, watch: () => () => undefined },
    clock: bed.serverClock,
  });
  const services = { authorizer: allowAllAuthorizer, clock: bed.serverClock, controller };
  registerMetadata(bed.server, { ...services, source: known });
  const channel = await bed.start();
  const answers: MetadataUpdate[] = [];
  const ask = async (linearizable: boolean): Promise<void> => {
    const request = { topics: [], minRevision: revision(0), linearizable };
    answers.push(await channel.unary(metadataService.getMetadata, request, { deadlineMs: 10_000 }));
  };
  const asked = ask(true);
  await bed.settled(ask(false));
  await bed.time.advance(100);
  expect(answers.map(({ topics }) => topics.length)).toEqual([0]);
  known.take(next);
  await bed.settled(asked);
  expect(answers.map(({ topics }) => topics.length)).toEqual([0, 1]);
});
