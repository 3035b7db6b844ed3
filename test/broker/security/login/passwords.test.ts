import { describe, expect, it } from 'vitest';
import { Passwords } from '../../../../broker/security/login/passwords.ts';
import { emptyImage } from '../../../../proto/metadata/image.ts';
import { deriveCredential } from '../../../../proto/security/scram-credentials.ts';

describe('Passwords', () => {
  it("makes some unknown names look like a user that Kafka's tools created", async () => {
    const mechanism = 'SCRAM-SHA-512';
    const salt = Buffer.from('1a2b3c4d5e6f7g8h9i0jklmnop');
    const credentials = [await deriveCredential({ mechanism, iterations: 4_096, salt }, 'secret')];
    const image = {
      ...emptyImage,
      users: emptyImage.users.set('anna', { name: 'anna', credentials }),
    };
    const passwords = new Passwords({
      superUser: undefined,
      image: () => image,
      clusterId: () => 'cluster',
    });
    const challenges = await Promise.all(
      Array.from({ length: 20 }, async (_, index) => {
        const verifier = await passwords.verifierOf(`unknown-${index}`, mechanism);
        return `${verifier.iterations} ${verifier.salt.toString('latin1')}`;
      }),
    );
    expect(challenges).toContainEqual(expect.stringMatching(/^4096 1[\da-z]{25}$/));
    expect(new Set(challenges).size).toBe(20);
    expect(await passwords.check({ user: 'anna', password: 'secret' })).toMatchObject({
      identity: { name: 'anna' },
    });
  });
});
