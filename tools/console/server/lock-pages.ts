/** The web console's operations on locks. */

import type { Client, LockInfo, RequestOptions } from '../../../client/index.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { LocksResponse, LockView } from '../messages.ts';
import type { RequestFields } from './request-fields.ts';

/** Maximum locks per response. A filter finds the others. */
const maxLocks = 500;

export async function listLocks(
  { locks }: Client,
  fields: RequestFields,
  limits: RequestOptions,
): Promise<LocksResponse> {
  const filter = (fields.text('filter') ?? '').toLowerCase();
  const matches = (await locks.list(limits)).filter(({ name }) =>
    name.toLowerCase().includes(filter),
  );
  return {
    count: matches.length,
    locks: matches.slice(0, maxLocks).map((lock) => ({ ...lock, holder: holderView(lock) })),
  };
}

export async function describeLock(
  { locks }: Client,
  fields: RequestFields,
  limits: RequestOptions,
): Promise<LockView> {
  const lock = await locks.describe(fields.required('name'), limits);
  return { holder: holderView(lock), waiters: lock.waiters };
}

export async function releaseLock(
  { locks }: Client,
  fields: RequestFields,
  limits: RequestOptions,
): Promise<void> {
  const token = fields.required('token');
  if (!/^\d{1,20}$/.test(token))
    throw new HighwaterError(
      'INVALID_REQUEST',
      'token: expected a fencing token of up to 20 digits',
    );
  await locks.release({ name: fields.required('name'), token: BigInt(token) }, limits);
}

function holderView({ holder }: Pick<LockInfo, 'holder'>): LockView['holder'] {
  return holder === undefined ? null : { ...holder, token: String(holder.token) };
}
