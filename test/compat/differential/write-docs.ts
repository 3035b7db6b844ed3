/** Part of `npm run docs`: writes the list of differences from Kafka. */
import { writeFileSync } from 'node:fs';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { differencesPage, differencesPath } from './differences-page.ts';

writeFileSync(packagePath(differencesPath), differencesPage);
