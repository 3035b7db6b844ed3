/** From where to where a reader reads one partition. */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { LeaderEpoch, Offset } from '../../proto/model/offset.ts';
import type { Session } from '../session.ts';
import { validateOffset } from '../validation.ts';
import { checkBehindEnd } from './position-check.ts';
import type { ReaderOptions } from './reader-options.ts';
import {
  type OffsetTarget,
  placeAt,
  provedIfBefore,
  type ReadStart,
  resolveStart,
  type StartPlace,
} from './start-offsets.ts';

/** What the user asked for. */
export type RangeOptions = Pick<ReaderOptions, 'follow' | 'to' | 'level' | 'onOutOfRange'>;

export interface ReadRange {
  readonly start: StartPlace;
  /** Before this offset; undefined: it goes on with what comes. */
  readonly to: Offset | undefined;
  /** Of what was the end then, where that bounds it. */
  readonly toEpoch: LeaderEpoch | undefined;
  /** It ends before that: its last record may be of an earlier epoch, and only a token names one exactly. */
  readonly isWithin?: boolean;
}

/** True of a reader that ends by itself. */
export function hasEnd({ follow, to }: RangeOptions): boolean {
  return follow === false || to !== undefined;
}

/** A reader without an end waits for somebody who can say where to read, as it waits for a leader that has gone. */
export async function awaitPlace<Place>(
  options: RangeOptions,
  ask: () => Promise<Place>,
): Promise<Place> {
  for (;;) {
    try {
      return await ask();
    } catch (caught) {
      if (hasEnd(options) || !HighwaterError.from(caught).retriable) throw caught;
    }
  }
}

export async function readRange(
  target: OffsetTarget,
  from: ReadStart,
  options: RangeOptions,
  session: Session,
): Promise<ReadRange> {
  const { follow, to } = options;
  const isBounded = follow === false || to === 'latest';
  const [asked, first] = await Promise.all([
    resolveStart(target, from),
    isBounded ? resolveStart(target, 'latest') : undefined,
  ]);
  const isFixed = typeof from !== 'string' && 'offset' in from;
  const told = isFixed && first !== undefined ? await provedIfBefore(target, first, asked) : first;
  const latest = told === undefined ? undefined : latestOf(target, told, options, session);
  if (isFixed && told !== undefined) await checkBehindEnd(target, asked, told);
  // No broker will be asked for what lies behind the end, so that none can refuse it.
  const isBeyond = isFixed && latest !== undefined && asked.offset > latest.offset;
  const start = isBeyond ? await startAnew(target, asked.offset, latest.offset, options) : asked;
  const toEpoch = latest?.epoch;
  if (to === undefined || to === 'latest') return { start, to: latest?.offset, toEpoch };
  const end = validateOffset(to.offset);
  const isWithin = latest === undefined || end < latest.offset;
  return { start, to: isWithin ? end : latest.offset, toEpoch, isWithin };
}

/** Behind what the session wrote, though the watermark may not be there yet. */
function latestOf(
  target: OffsetTarget,
  end: StartPlace,
  { level }: RangeOptions,
  session: Session,
): StartPlace {
  const own = session.positionOf(target.topic.topicId, target.partition);
  if (own === undefined || level === 'any') return end;
  return own.offset > end.offset ? placeAt(own) : end;
}

async function startAnew(
  target: OffsetTarget,
  asked: Offset,
  end: Offset,
  { onOutOfRange = 'fail' }: RangeOptions,
): Promise<StartPlace> {
  if (onOutOfRange !== 'fail') return resolveStart(target, onOutOfRange);
  const name = `${target.topic.name}/${target.partition}`;
  throw new HighwaterError('OFFSET_OUT_OF_RANGE', `${name} ends at ${end}, before ${asked}`, {
    facts: { offset: asked, end },
  });
}
