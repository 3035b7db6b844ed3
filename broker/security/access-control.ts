/** Who may do what on this node, as its settings say. Beyond loopback, nothing is open by accident. */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeSettings } from '../../proto/model/node-settings.ts';
import { hostAndPort } from '../main/addresses.ts';
import type { Machine } from '../main/machine.ts';
import { type Authorizer, allowAllAuthorizer } from './authorizer.ts';
import { asksClients } from './certificate-check.ts';
import { ChangingAuthorizer } from './changing-authorizer.ts';
import { renewable } from './reloadable.ts';
import { hasCertificateEntries, tokenAuthorizer } from './token-authorizer.ts';

type AccessMachine = Pick<Machine, 'logger' | 'readText' | 'onRenewal'>;

/** Throws INVALID_CONFIG if the node would listen to strangers without asking who they are. */
export function chooseAuthorizer(settings: NodeSettings, machine: AccessMachine): Authorizer {
  const text = (name: string): string => settings.get(name) ?? '';
  const file = text('tokens-file');
  const isSecured = file !== '' && text('tls-cert') !== '';
  const open = ['listen', 'peer-listen', 'http-listen'].filter(
    (name) => !hostAndPort(text(name)).isLoopback,
  );
  if (open.length > 0 && !isSecured && text('insecure-listen') !== 'true') {
    throw new HighwaterError(
      'INVALID_CONFIG',
      `${open.join(', ')} listens beyond loopback: give tls-cert, tls-key and tokens-file, or say insecure-listen`,
    );
  }
  if (file === '') return allowAllAuthorizer;
  return followTokens(file, asksClients(settings), machine);
}

/** Decides by the tokens file as it was read last. */
function followTokens(file: string, asksCertificates: boolean, machine: AccessMachine): Authorizer {
  const { logger } = machine;
  const warnOfCertificates = (text: string): void => {
    if (!asksCertificates && hasCertificateEntries(text))
      logger.warn(
        'certificates-not-asked',
        'The "cert:" lines of the tokens file have no effect: clients are asked for a certificate only with tls-ca, and not with tls-client-auth none.',
      );
  };
  const tokens = renewable({
    read: () => machine.readText(file),
    isSame: (one, other) => one === other,
    onRenewed(text) {
      warnOfCertificates(text);
      logger.info('tokens-renewed', 'The changed tokens file holds, also for open streams.');
    },
    onRefused(message) {
      const said =
        'The tokens that are in use stay, also those that were to be revoked: the file cannot be used.';
      logger.warn('tokens-refused', said, { message });
    },
  });
  warnOfCertificates(tokens.current);
  const authorizer = new ChangingAuthorizer(tokenAuthorizer(tokens.current, asksCertificates));
  tokens.use((text) => authorizer.replace(tokenAuthorizer(text, asksCertificates)));
  machine.onRenewal(() => tokens.renew());
  return authorizer;
}
