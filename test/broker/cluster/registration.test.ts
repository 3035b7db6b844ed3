/** After a loss of power every log that was written at `flush=os` may lack records, however many there are. */
import { expect, it } from 'vitest';
import { buildRegistration } from '../../../broker/cluster/registration.ts';
import { RegisterBrokerRequest } from '../../../proto/generated/highwater/peer/v1/control.ts';
import { envelopeBytes } from '../../../proto/link/request-envelope.ts';
import { partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';
import { fourBrokers } from '../../controller/state/decision-world.ts';
import { uuid } from '../../proto/metadata/metadata-builders.ts';

it.each([limits.maxRepeatedElements + 1, limits.maxTopicPartitions])(
  'a broker with %i damaged logs is registered, and the last of them is suspect too',
  (count) => {
    const world = fourBrokers();
    const damaged = Array.from({ length: count }, (_, at) => ({
      topicId: at === count - 1 ? world.topic('orders').topicId : topicId(uuid(9)),
      partition: partitionNumber(count - 1 - at),
    }));
    const { lastBrokerEpoch: brokerEpoch, storageStamp: stamp, ...who } = world.registration(2, 2);
    const facts = { ...who, machine: { bootId: 'b' }, directory: {} };
    const address = { host: 'localhost', port: 9000 };
    const request = buildRegistration(
      { ...facts, logs: { damaged: () => damaged } } as never,
      { brokerEpoch, stamp, bootId: 'a' },
      { clients: address, peers: address },
    );
    const bytes = Buffer.concat(RegisterBrokerRequest.encode(request));
    expect(bytes.length).toBeLessThan(limits.maxLinkHeaderBytes - envelopeBytes);
    world.commit(world.register(2, 2, RegisterBrokerRequest.decode(bytes)));
    expect(world.partition('orders').suspects).toEqual([2]);
  },
);
