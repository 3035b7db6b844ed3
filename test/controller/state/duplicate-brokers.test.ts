/** A second process under the id of a broker that is registered. */
import { describe, expect, it } from 'vitest';
import {
  decideRegistration,
  type Registration,
} from '../../../controller/state/core/registration.ts';
import { listen, type Presence, presenceOf } from '../../../controller/state/core/sessions.ts';
import { storageId } from '../../../proto/model/ids.ts';
import { uuid } from '../../proto/metadata/metadata-builders.ts';
import { DecisionWorld, refusal } from './decision-world.ts';

function register(
  world: DecisionWorld,
  incarnation: number,
  change: Partial<Registration>,
  presence: Presence,
) {
  return decideRegistration(world.image, world.registration(2, incarnation, change), presence);
}

describe('a registration', () => {
  it('is refused where a live broker has the node id and another directory', () => {
    const world = new DecisionWorld();
    const other = { storageId: storageId(uuid(999)) };
    expect(refusal(register(world, 2, other, 'heard')).code).toBe('DUPLICATE_BROKER');
    expect(register(world, 2, other, 'gone').kind).toBe('decided');
    expect(register(world, 2, {}, 'heard').kind).toBe('decided');
  });

  it.each([
    ['an older copy', { lastBrokerEpoch: undefined }, ['heard', 'presumed']],
    ['the same directory on another host', { peerHost: 'clone' }, ['heard']],
    ['the same directory at another port', { peerPort: 1 }, ['heard']],
    ['the same directory at the same address', {}, []],
  ])('of %s (%o) is refused where the registered process is one of %o', (_, change, expected) => {
    const world = new DecisionWorld();
    const refusing = (['heard', 'presumed', 'gone'] as const).filter(
      (presence) => register(world, 2, change, presence).kind !== 'decided',
    );
    expect(refusing).toEqual(expected);
  });

  it('of a dead process, which comes late, does not end the next one that is not let serve yet', () => {
    const world = new DecisionWorld();
    const late = world.registration(2, 2);
    world.commit(world.register(2, 3));
    expect(refusal(decideRegistration(world.image, late, 'heard')).code).toBe('DUPLICATE_BROKER');
    // So looks a start after a crash between the grant of an epoch and its write.
    expect(decideRegistration(world.image, late, 'gone').kind).toBe('decided');
  });

  it('nor at a new controller that has not heard the next one yet, until the session of that is over', () => {
    const world = new DecisionWorld();
    const { sessions } = world.upkeep;
    const late = world.registration(2, 2);
    const decide = () =>
      decideRegistration(world.image, late, presenceOf(sessions, world.broker(2)));
    world.commit(world.register(2, 3));
    world.settle();
    expect(refusal(decide()).code).toBe('DUPLICATE_BROKER');
    listen(sessions, 2 * sessions.sessionMs);
    expect(decide().kind).toBe('decided');
  });

  it('is refused where two nodes of one id start at once, and not after the first has stopped', () => {
    const world = new DecisionWorld();
    const other = { storageId: storageId(uuid(999)) };
    world.commit(world.register(2, 2));
    expect(refusal(register(world, 3, other, 'heard')).code).toBe('DUPLICATE_BROKER');
    world.heartbeat(2);
    expect(refusal(register(world, 3, other, 'heard')).code).toBe('DUPLICATE_BROKER');
    world.heartbeat(2, { wantsShutdown: true });
    expect(world.broker(2).state).toBe('fenced');
    expect(register(world, 3, other, 'heard').kind).toBe('decided');
  });
});
