/** Attacks on the client port in Kafka's protocol. */

import { encodeRequest } from '../../../../proto/kafka/envelope.ts';
import { absurdValues, kafkaApis, sampleMessage, versionsOf } from '../../../support/kafka-apis.ts';
import { mutate } from '../mutate.ts';
import { type FuzzRandom, oneOf, several } from '../random.ts';
import { sendRaw, type TargetNode } from './attack.ts';

/** A valid request to change the cluster would be executed. */
const apis = kafkaApis.filter(({ name }) => !/Alter|Create|Delete|Elect|Update/.test(name));

/** Pipelines requests with absurd values. Some are mutated, which may break the framing too. */
export function requests({ grpcPort }: TargetNode, random: FuzzRandom): Promise<void> {
  const pick = absurdValues(random, { topic: 'orders' });
  const frames = several(1 + random.below(20), () => {
    const api = oneOf(random, apis);
    const version = oneOf(random, versionsOf(api));
    const header = { version, correlationId: 0, clientId: null };
    const frame = Buffer.concat(
      encodeRequest(api, header, sampleMessage(api.request, version, pick)),
    );
    return random.below(8) === 0 ? mutate(frame, random) : frame;
  });
  return sendRaw(grpcPort, frames);
}
