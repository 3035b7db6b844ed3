/**
 * Invents the credentials of users that do not exist.
 *
 * SCRAM shows a user's salt and iteration count to anyone, and these depend on the tool that set the
 * password. Each unknown name therefore imitates one of the kinds of user that the cluster has.
 */
import { createHash } from 'node:crypto';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import {
  isScramMechanism,
  type ScramMechanism,
  scramMechanisms,
  type UserCredential,
} from '../../../proto/model/access/users.ts';
import { scramDefaults } from '../../../proto/security/scram-credentials.ts';

/** The credential parameters that a client can observe without knowing the password. */
interface Shape {
  readonly mechanism: ScramMechanism;
  readonly iterations: number;
  /** A number of random bytes, or the 130 random bits in base 36 that Kafka's Java tools use. */
  readonly salt: number | 'java';
}

type Users = MetadataImage['users'];

export class Decoys {
  readonly #seed: () => string;
  /** The distinct kinds of user, in the same order on every node. */
  readonly #kinds = new WeakMap<Users, readonly Shape[][]>();

  constructor(seed: () => string) {
    this.#seed = seed;
  }

  /** The result for a name changes only when a kind of user appears or disappears. */
  imitate(user: string, users: Users): UserCredential[] {
    const kinds = this.#kinds.getOrInsertComputed(users, () => distinctKinds(users));
    const shapes = kinds[this.#derive(`kind ${user}`, 4).readUInt32BE() % kinds.length] ?? [];
    return shapes.map((shape) => this.#credential(user, shape));
  }

  /** A credential like those that Highwater creates. */
  standard(user: string, mechanism: ScramMechanism): UserCredential {
    return this.#credential(user, {
      mechanism,
      iterations: scramDefaults.iterations,
      salt: scramDefaults.saltBytes,
    });
  }

  #credential(user: string, { mechanism, iterations, salt: form }: Shape): UserCredential {
    const bytes = this.#derive(`${mechanism} ${user}`, form === 'java' ? 17 : form);
    const salt =
      form === 'java'
        ? Buffer.from(BigInt.asUintN(130, BigInt(`0x${bytes.toString('hex')}`)).toString(36))
        : bytes;
    const key = Buffer.alloc(scramMechanisms[mechanism].keyBytes);
    return { mechanism, iterations, salt, storedKey: key, serverKey: key };
  }

  #derive(label: string, outputLength: number): Buffer {
    return createHash('shake256', { outputLength }).update(`${this.#seed()} ${label}`).digest();
  }
}

/** Includes a kind without credentials, which gets standard ones as the super-user does. */
function distinctKinds(users: Users): Shape[][] {
  const kinds = new Map<string, Shape[]>([['', []]]);
  users.forEach(({ credentials }) => {
    const shapes = credentials.flatMap<Shape>(({ mechanism, iterations, salt }) => {
      const isJava = /^[\da-z]{20,26}$/.test(salt.toString('latin1'));
      return isScramMechanism(mechanism)
        ? { mechanism, iterations, salt: isJava ? 'java' : salt.length }
        : [];
    });
    kinds.set(JSON.stringify(shapes), shapes);
  });
  return [...kinds].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, shapes]) => shapes);
}
