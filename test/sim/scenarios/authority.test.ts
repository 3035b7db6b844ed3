import { describe, it } from 'vitest';
import { expectRouteStops, expectSeparateRequestIds } from './authority.ts';

describe('a dead-letter route', () => {
  it('keeps its jobs across a restart until its owner may write again', () =>
    expectRouteStops('write topic dead', 'grant'));

  it(
    'stops when its owner may not read the source, until another principal takes it over',
    { tags: 'slow' },
    () => expectRouteStops('read topic jobs', 'takeover'),
  );
});

describe('an admin request ID', () => {
  it('identifies a retry only for the same principal', expectSeparateRequestIds);
});
