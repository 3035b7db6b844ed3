import { describe, expect, it } from 'vitest';
import { Registration } from '../../../broker/cluster/registration.ts';
import { RegisterBrokerRequest } from '../../../proto/generated/highwater/peer/v1/control.ts';
import { envelopeBytes } from '../../../proto/link/request-envelope.ts';
import { record } from '../../../proto/metadata/records.ts';
import { nodeId, partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { brokerEpoch, revision } from '../../../proto/model/offset.ts';
import { fourBrokers } from '../../controller/state/decision-world.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';
import { after, clusterOf, uuid } from '../../proto/metadata/metadata-builders.ts';

describe('broker registration', () => {
  // After a power loss, any number of logs written with flush=os may have lost records.
  it.each([limits.maxRepeatedElements + 1, limits.maxTopicPartitions])(
    'reports %i damaged logs within the message size limit without missing the last',
    (count) => {
      const world = fourBrokers();
      const damaged = Array.from({ length: count }, (_, at) => ({
        topicId: at === count - 1 ? world.topic('orders').topicId : topicId(uuid(9)),
        partition: partitionNumber(count - 1 - at),
      }));
      const { lastBrokerEpoch: epoch, storageStamp: stamp, ...identity } = world.registration(2, 2);
      const storageStamp = Buffer.from(
        JSON.stringify({ epoch: epoch ?? null, stamp, bootId: 'a' }),
      );
      const logs = { storageStamp, damagedLogs: () => damaged };
      const registration = new Registration({
        ...identity,
        bootId: 'b',
        directory: {},
        logs,
      } as never);
      const address = { host: 'localhost', port: 9000 };
      const request = registration.buildRequest({
        clients: address,
        listeners: [],
        peers: address,
      });
      const bytes = Buffer.concat(RegisterBrokerRequest.encode(request));
      expect(bytes.length).toBeLessThan(limits.maxLinkHeaderBytes - envelopeBytes);
      world.commit(world.register(2, 2, RegisterBrokerRequest.decode(bytes)));
      expect(world.partition('orders').suspects).toEqual([2]);
    },
  );

  it('logs the removal of the broker once, ignoring metadata images from before it registered', () => {
    const lines: LogLine[] = [];
    const registration = new Registration({
      nodeId: nodeId(2),
      logger: recordingLogger(lines),
      logs: {},
    } as never);
    const without = clusterOf(1);
    registration.onImage(without);
    const present = clusterOf(1, 2);
    registration.onRegistered(brokerEpoch(present.revision), revision(present.revision));
    for (const image of [without, present]) registration.onImage(image);
    expect(registration.problem).toBeUndefined();
    const removed = after(present, record('brokerRemoved', { nodeId: nodeId(2) }));
    for (const image of [removed, after(removed)]) registration.onImage(image);
    expect(registration.problem).toContain('does not know this broker any more');
    expect(lines.map(({ event }) => event)).toEqual(['broker-registered', 'broker-unknown']);
  });
});
