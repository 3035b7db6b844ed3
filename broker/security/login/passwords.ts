/**
 * Checks passwords and SCRAM proofs against the users in the metadata and the super-user.
 *
 * An unknown user gets a decoy verifier, so that its login takes the same steps and fails in the
 * same way as one with a wrong password.
 */
import { timingSafeEqual } from 'node:crypto';
import { emptyImage, type MetadataImage } from '../../../proto/metadata/image.ts';
import type { ScramMechanism, UserCredential } from '../../../proto/model/access/users.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { UserPassword } from '../../../proto/security/authorization-header.ts';
import { deriveCredential } from '../../../proto/security/scram-credentials.ts';
import type { NodeConfig } from '../../config/node-settings.ts';
import type { Identity, Login } from '../authenticator.ts';
import { Decoys } from './decoys.ts';

export interface PasswordsOptions {
  readonly superUser: NodeConfig['superUser'];
  /** Returns `emptyImage` until the node has caught up with the metadata. */
  readonly image: () => MetadataImage;
  /** Seeds the decoys: all nodes agree on it, and a client learns it only after signing in. */
  readonly clusterId: () => string;
}

export interface Verifier extends UserCredential {
  readonly user: string;
  readonly source: 'metadata' | 'super-user' | 'decoy' | 'not-loaded';
}

/** Keeps the name of an existing user for the audit log, outside the fields that a client receives. */
export class WrongPassword extends HighwaterError {
  readonly user: string | undefined;

  constructor(user: string | undefined) {
    super('UNAUTHENTICATED', 'invalid user name or password');
    this.user = user;
  }
}

export class Passwords {
  readonly #options: PasswordsOptions;
  readonly #decoys: Decoys;
  readonly #superUserCredentials = new Map<ScramMechanism, Promise<UserCredential>>();

  constructor(options: PasswordsOptions) {
    this.#options = options;
    this.#decoys = new Decoys(options.clusterId);
  }

  /** Hashes the password, so it must run in the `LoginQueue`. */
  async check({ user, password }: UserPassword): Promise<Login> {
    const [first, second] = this.#apparentCredentials(user);
    const hasOnlySha512 = first?.mechanism === 'SCRAM-SHA-512' && second === undefined;
    const mechanism = hasOnlySha512 ? 'SCRAM-SHA-512' : 'SCRAM-SHA-256';
    const verifier = await this.verifierOf(user, mechanism);
    const { storedKey } = await deriveCredential({ ...verifier, mechanism }, password);
    return this.logIn(verifier, storedKey);
  }

  async verifierOf(user: string, mechanism: ScramMechanism): Promise<Verifier> {
    // These are computed for every name, so that the time taken says nothing about it.
    const superUser = await this.#superUserCredential(mechanism);
    const standard = this.#decoys.standard(user, mechanism);
    const decoy =
      this.#apparentCredentials(user).find((credential) => credential.mechanism === mechanism) ??
      standard;
    if (superUser !== undefined && user === this.#options.superUser?.name)
      return { ...superUser, user, source: 'super-user' };
    const stored = this.#stored(user, mechanism);
    if (stored !== undefined) return { ...stored, user, source: 'metadata' };
    return {
      ...decoy,
      user,
      source: this.#options.image() === emptyImage ? 'not-loaded' : 'decoy',
    };
  }

  /** Throws unless `storedKey`, which was computed from what the client sent, is the verifier's. */
  logIn(verifier: Verifier, storedKey: Buffer): Login {
    const { user, source, mechanism } = verifier;
    const isSuperUser = source === 'super-user';
    const isRevoked = (): boolean =>
      !isSuperUser && this.#stored(user, mechanism)?.storedKey.equals(storedKey) !== true;
    if (timingSafeEqual(storedKey, verifier.storedKey) && !isRevoked()) {
      const identity = identityOf(user, isSuperUser);
      return { identity, mechanism: 'password', expiresAtMs: Number.POSITIVE_INFINITY, isRevoked };
    }
    if (source === 'not-loaded') throw usersNotLoaded();
    this.requireUsers();
    throw new WrongPassword(source === 'decoy' ? undefined : user);
  }

  /** Throws a retriable error until the node has caught up with the metadata. */
  requireUsers(): void {
    if (this.#options.image() === emptyImage) throw usersNotLoaded();
  }

  /** Returns the user's identity, unless it no longer exists. */
  find(user: string, isSuperUser: boolean): Identity[] {
    const { superUser, image } = this.#options;
    const exists = isSuperUser ? user === superUser?.name : image().users.has(user);
    return exists ? [identityOf(user, isSuperUser)] : [];
  }

  #stored(user: string, mechanism: string): UserCredential | undefined {
    return this.#options
      .image()
      .users.get(user)
      ?.credentials.find((credential) => credential.mechanism === mechanism);
  }

  /** The user's credentials, or an imitation if there is no such user. */
  #apparentCredentials(user: string): readonly UserCredential[] {
    const { users } = this.#options.image();
    const imitation = this.#decoys.imitate(user, users);
    return user === this.#options.superUser?.name
      ? []
      : (users.get(user)?.credentials ?? imitation);
  }

  #superUserCredential(mechanism: ScramMechanism): Promise<UserCredential> | undefined {
    const { superUser } = this.#options;
    if (superUser !== undefined && !this.#superUserCredentials.has(mechanism))
      this.#superUserCredentials.set(
        mechanism,
        deriveCredential(
          { ...this.#decoys.standard(superUser.name, mechanism), mechanism },
          superUser.password,
        ),
      );
    return this.#superUserCredentials.get(mechanism);
  }
}

function usersNotLoaded(): HighwaterError {
  return new HighwaterError('CONNECTION_LOST', 'this node has not loaded the users yet', {
    outcome: 'not-written',
  });
}

function identityOf(name: string, isSuperUser: boolean): Identity {
  return { name, roles: [], isSuperUser, source: isSuperUser ? 'super-user' : 'users' };
}
