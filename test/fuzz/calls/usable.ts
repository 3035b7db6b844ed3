/** What an ordinary client can still do after the odd calls. */

import type { Client } from '../../../client/client.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { valuesOf } from '../../client/support/records.ts';
import { groupNames } from './plausible-values.ts';

/** Throws unless `kept` has its records, every topic is read and written, and the groups take a member. */
export async function expectUsable(client: Client): Promise<void> {
  const producer = client.producer();
  await producer.send({ topic: 'kept', value: 'd' });
  const values = await valuesIn(client, 'kept');
  if (values.join('') !== 'abcd') throw new Error(`kept has ${values.join()}`);
  for (const { name } of await client.admin.listTopics()) {
    await valuesIn(client, name).catch((caught: unknown) => {
      // A broker checks a batch and not each of its records: that is left to who reads them.
      if (HighwaterError.from(caught).code !== 'INVALID_RECORD') throw caught;
    });
    if (!name.startsWith('__')) await producer.send({ topic: name, key: 'k', value: 'v' });
  }
  for (const group of groupNames) {
    const consumer = client.consumer({ group, topics: ['kept'], from: 'earliest' });
    for await (const { value } of consumer) if (String(value) === 'd') break;
    await consumer.close();
  }
  for (const { group } of await client.groups.list()) await client.groups.describe(group);
}

function valuesIn(client: Client, topic: string): Promise<string[]> {
  return valuesOf(
    client.reader({ topic, from: 'earliest', to: 'latest', onOutOfRange: 'earliest' }),
  );
}
