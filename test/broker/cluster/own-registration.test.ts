import { expect, it } from 'vitest';
import { OwnRegistration } from '../../../broker/cluster/own-registration.ts';
import { record } from '../../../proto/metadata/records.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { brokerEpoch, revision } from '../../../proto/model/offset.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';
import { after, clusterOf } from '../../proto/metadata/metadata-builders.ts';

it('a broker that was removed says so, once; metadata from before its registration says nothing', () => {
  const lines: LogLine[] = [];
  const registration = new OwnRegistration(nodeId(2), recordingLogger(lines));
  const without = clusterOf(1);
  registration.follow(without);
  const present = clusterOf(1, 2);
  registration.made(brokerEpoch(present.revision), revision(present.revision));
  for (const image of [without, present]) registration.follow(image);
  expect(registration.fault).toBeUndefined();
  const removed = after(present, record('brokerRemoved', { nodeId: nodeId(2) }));
  for (const image of [removed, after(removed)]) registration.follow(image);
  expect(registration.fault).toContain('does not know this broker any more');
  expect(lines.map(({ event }) => event)).toEqual(['broker-registered', 'broker-unknown']);
});
