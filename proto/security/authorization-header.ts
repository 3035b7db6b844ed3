/** The `authorization` header of gRPC and HTTP requests. Its scheme is case-insensitive. */

export interface UserPassword {
  readonly user: string;
  readonly password: string;
}

export function parseBearerToken(header = ''): string | undefined {
  return /^bearer +(.*)$/i.exec(header)?.[1];
}

/** Undefined for another scheme. Malformed text yields credentials that match no user. */
export function parseBasicCredentials(header = ''): UserPassword | undefined {
  const encoded = /^basic +(.*)$/i.exec(header)?.[1];
  if (encoded === undefined) return undefined;
  const [, user = '', password = ''] =
    /^([^:]*):(.*)$/s.exec(Buffer.from(encoded, 'base64').toString()) ?? [];
  return { user, password };
}

export function formatBasicCredentials({ user, password }: UserPassword): string {
  return `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
}
