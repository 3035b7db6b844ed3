/**
 * A tenant writes over both protocols to a topic that it may write to, and to one that it may only
 * read. No restart, lag or lost disk may make a broker refuse the first or accept the second.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../../client/index.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { BatchProducer } from '../../../../tools/lib/kafka-client/batch-producer.ts';
import { KafkaClient } from '../../../../tools/lib/kafka-client/kafka-client.ts';
import {
  createWorkloadTopic,
  type RunningWorkload,
  readFinalLog,
  type WorkloadContext,
} from './optional-workload.ts';

const tenant = { user: 'tenant', password: 'tenant-password' };
const principal = `User:${tenant.user}`;
const [allowed, forbidden] = ['tenant-writable', 'tenant-read-only'];
const refusals = ['PERMISSION_DENIED', 'UNAUTHENTICATED'];
const intervalMs = 1_000;

/** Each write signs in anew, because a broker is most likely to be wrong just after its start. */
const writers = {
  async grpc(brokers: readonly string[], topic: string): Promise<void> {
    await using client = await connect({ brokers, ...tenant, logger: false });
    await client.producer({ deliveryTimeoutMs: 5_000 }).send({ topic, value: 'grpc' });
  },
  async kafka(brokers: readonly string[], topic: string): Promise<void> {
    using client = new KafkaClient({ brokers, login: { mechanism: 'SCRAM-SHA-256', ...tenant } });
    const options = { topic, acks: -1, compression: 'none', batchBytes: 1_024 } as const;
    await (await BatchProducer.open(client, options)).send([{ value: Buffer.from('kafka') }]);
  },
};

export async function startAclWorkload({
  cluster,
  client,
}: WorkloadContext): Promise<RunningWorkload> {
  await client.admin.users.set(tenant.user, { password: tenant.password });
  await client.admin.acls.grant({ principal, topic: 'tenant-*', operations: ['read', 'write'] });
  await client.admin.acls.deny({ principal, topic: forbidden, operations: ['write'] });
  for (const topic of [allowed, forbidden]) await createWorkloadTopic(client, topic, 1);
  const violations: string[] = [];
  const stop = new AbortController();

  const probe = async (protocol: keyof typeof writers): Promise<string> => {
    const attempt = (topic: string) =>
      writers[protocol](cluster.brokers, topic).then(
        () => undefined,
        (caught: unknown) => HighwaterError.from(caught),
      );
    let [written, denied] = [0, 0];
    for (await sleep(intervalMs); !stop.signal.aborted; await sleep(intervalMs)) {
      const error = await attempt(allowed);
      if (error === undefined) written++;
      else if (refusals.includes(error.code))
        violations.push(`an allowed write over ${protocol} was refused: ${error.message}`);
      if ((await attempt(forbidden))?.code === 'PERMISSION_DENIED') denied++;
    }
    if (written === 0 || denied === 0)
      violations.push(`inconclusive run: it needs an accepted and a denied write over ${protocol}`);
    return `${written} written and ${denied} denied over ${protocol}`;
  };
  const probes = Promise.all([probe('grpc'), probe('kafka')]);

  return {
    async finish() {
      stop.abort();
      const summary = (await probes).join(', ');
      for (const record of await readFinalLog(client, forbidden))
        violations.push(`a denied write over ${record.text()} is at offset ${record.offset}`);
      return { summary, violations };
    },
  };
}
