/** `npm run docs`: writes the documents that are made from tables. */
import { writeFileSync } from 'node:fs';
import { topicSettings } from '../../proto/model/topic-settings.ts';
import { generatedDocuments } from './documents.ts';
import { packagePath } from './package-files.ts';

for (const [path, text] of generatedDocuments(topicSettings))
  writeFileSync(packagePath(path), text);
