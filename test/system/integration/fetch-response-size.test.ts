import { expect, it } from 'vitest';
import { fetchService, ListOffsetsResponse } from '../../../proto/generated/highwater/v1/fetch.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { elsewhere, encodedSize, serveFetch } from '../../broker/api/fetch/fetch-fixture.ts';

it('a Fetch response stays within 4 MiB when the maximum number of partitions all return errors', async () => {
  const { channel, settle } = await serveFetch([]);
  const partitions = elsewhere(limits.maxRepeatedElements);
  const request = { maxWaitMs: 0, minBytes: 1, maxBytes: 0, level: 'leader', partitions } as const;
  const pending = channel.unary(fetchService.fetch, request, { timeoutMs: 60_000 });
  await settle();
  const response = await pending;
  expect(encodedSize(response)).toBeLessThan(4 * 2 ** 20);
  const failed = response.partitions.filter(
    ({ failure }) => failure?.code === 'LEADER_NOT_AVAILABLE',
  );
  expect(failed).toHaveLength(partitions.length);
  expect(failed[0]?.failure?.details.get('leader')).toBe('2');
});

it('a ListOffsets response stays within 4 MiB when the maximum number of partitions all return errors', async () => {
  const { channel, settle } = await serveFetch([]);
  const at = { kind: 'latest', value: true } as const;
  const partitions = elsewhere(limits.maxRepeatedElements).map((partition) => ({
    ...partition,
    at,
  }));
  const request = { level: 'leader', partitions } as const;
  const pending = channel.unary(fetchService.listOffsets, request, { timeoutMs: 60_000 });
  await settle();
  const response = await pending;
  expect(Buffer.concat(ListOffsetsResponse.encode(response)).length).toBeLessThan(4 * 2 ** 20);
  const codes = response.partitions.map(({ failure }) => failure?.code);
  expect(codes).toEqual(partitions.map(() => 'LEADER_NOT_AVAILABLE'));
});
