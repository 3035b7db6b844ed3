/** The certificates of the endurance run. Nodes and clients use the same one. */
import { readFileSync } from 'node:fs';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';

const path = (name: string): string => packagePath(`test/proto/link/node/certificates/${name}`);

export const tlsSettings = {
  'tls-ca': path('authority.pem'),
  'tls-cert': path('node.pem'),
  'tls-key': path('node.key'),
};

export const clientTls = {
  ca: readFileSync(tlsSettings['tls-ca']),
  cert: readFileSync(tlsSettings['tls-cert']),
  key: readFileSync(tlsSettings['tls-key']),
};
