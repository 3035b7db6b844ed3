/** The rules of connection limits (rule connections-are-shared-fairly), for the unit tests and the mutants. */
import { deepStrictEqual, ok } from 'node:assert';
import { EventEmitter } from 'node:events';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { limitConnections, slotOf } from '../../../../proto/runtime/node/connection-limits.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';

class FakeSocket extends EventEmitter {
  remoteAddress = '';
  isOpen = true;

  destroy(): void {
    this.isOpen = false;
    this.emit('close');
  }

  signIn(principal: string): boolean {
    return this.isOpen && slotOf(this)?.claim(principal) === true;
  }
}

/** By default, a listener for 16 connections, and 8 per address. */
function listen(maxConnections = 16, maxConnectionsPerAddress = 8) {
  const time = new VirtualTime();
  const server = new EventEmitter();
  limitConnections(server, {
    maxConnections,
    maxConnectionsPerAddress,
    name: 'rpc',
    logger: silentLogger,
    clock: time.clock,
  });
  const dial = (remoteAddress: string): FakeSocket => {
    const socket = Object.assign(new FakeSocket(), { remoteAddress });
    server.emit('connection', socket);
    return socket;
  };
  /** Dials 40 times, from each address in turn, and returns the sockets that `keeps` accepts. */
  const flood = (addresses: string, keeps = (_socket: FakeSocket) => true): FakeSocket[] =>
    Array.from({ length: 40 }).flatMap((_, index) =>
      [dial(addresses.charAt(index % addresses.length))].filter(keeps),
    );
  return { time, dial, flood };
}

const countOpen = (sockets: readonly FakeSocket[]) => sockets.filter(({ isOpen }) => isOpen).length;

export const connectionRules: Record<string, () => void | Promise<void>> = {
  'a flood displaces only its own connections'() {
    const { dial, flood } = listen();
    const [member, slow] = [dial('a'), dial('z')];
    member.signIn('hr');
    deepStrictEqual(countOpen(flood('abcd')), 16);
    ok(
      member.isOpen && slow.signIn('admin'),
      "rule connections-are-shared-fairly: a flood closed another client's connection",
    );
  },

  'a client can sign in from the address of a flood'() {
    const { dial, flood } = listen();
    deepStrictEqual(countOpen(flood('a')), 9);
    ok(
      dial('a').signIn('admin'),
      'rule connections-are-shared-fairly: connections without credentials shut out a client',
    );
  },

  'a principal may fill a listener or an address, but yields half to another'() {
    for (const [addresses, limit] of [
      ['abcd', 16],
      ['a', 8],
    ] as const) {
      const { flood } = listen();
      const shop = flood(addresses, (socket) => socket.signIn('shop'));
      deepStrictEqual(countOpen(shop), limit);
      const hr = flood(addresses, (socket) => socket.signIn('hr'));
      const again = flood(addresses, (socket) => socket.signIn('shop'));
      deepStrictEqual(
        [shop, hr, again].map(countOpen),
        [limit / 2, limit / 2, 0],
        'rule connections-are-shared-fairly: principals did not get equal shares',
      );
    }
  },

  'without authentication, an address may fill a listener, but yields half to another'() {
    const { flood } = listen(16, Number.POSITIVE_INFINITY);
    const first = flood('a', (socket) => socket.signIn('anonymous'));
    deepStrictEqual(countOpen(first), 16);
    const second = flood('b', (socket) => socket.signIn('anonymous'));
    deepStrictEqual(
      [first, second].map(countOpen),
      [8, 8],
      'rule connections-are-shared-fairly: one address shut out another',
    );
  },

  'an address has room for 1,024 connections to sign in, and for another with each that does'() {
    const { dial } = listen(100_000, Number.POSITIVE_INFINITY);
    const dialMany = (count: number) => Array.from({ length: count }, () => dial('a'));
    const first = dialMany(1_500).filter((socket) => socket.signIn('shop'));
    deepStrictEqual(first.length, limits.maxSigningInPerAddress);
    deepStrictEqual(countOpen(dialMany(2_500)), 2 * limits.maxSigningInPerAddress);
  },

  async 'a connection is asked to leave and then closed, unless it signs in'() {
    const { time, dial } = listen();
    const [silent, late] = [dial('a'), dial('a')];
    await time.advance(limits.maxSignInMs - 1);
    ok(silent.isOpen && slotOf(silent)?.isOverdue && late.signIn('hr'));
    await time.advance(limits.maxSignInMs);
    deepStrictEqual(
      [silent.isOpen, late.isOpen],
      [false, true],
      'rule connections-are-shared-fairly: the deadline was not applied',
    );
  },
};
