/** `npm run docs`: writes the generated reference pages. */
import { writeFileSync } from 'node:fs';
import { topicSettings } from '../../proto/model/settings/topic-settings.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { generatedDocuments } from './reference-docs.ts';

for (const [path, text] of generatedDocuments(topicSettings))
  writeFileSync(packagePath(path), text);
