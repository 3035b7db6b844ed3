/** Credentials for the clients of a chaos run, whose cluster requires authentication. */
import type { Client } from '../../../client/index.ts';

/** The super-user, who injects the administrative faults and audits the logs. */
export const operator = { user: 'operator', password: 'operator-password' };
/** An ordinary user, whose rights come from ACLs. */
export const application = { user: 'application', password: 'application-password' };

/** For the Python clients. */
export const applicationEnvironment = {
  ...process.env,
  KAFKA_USER: application.user,
  KAFKA_PASSWORD: application.password,
};

export async function createApplicationUser({ admin }: Client): Promise<void> {
  const { user, password } = application;
  await admin.users.set(user, { password });
  await admin.acls.grant(
    ['produce', 'consume'].map((role) => ({ principal: `User:${user}`, role })),
  );
}
