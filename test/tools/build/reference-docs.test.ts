import { describe, expect, it } from 'vitest';
import { logTables } from '../../../broker/storage/log-store.ts';
import { quorumTables } from '../../../controller/raft/store-rows.ts';
import { topicSettings } from '../../../proto/model/settings/topic-settings.ts';
import { generatedDocuments } from '../../../tools/build/reference-docs.ts';
import { readProjectFile } from '../../support/repository.ts';

describe('reference pages', () => {
  it('match the definitions in the code', () => {
    for (const [path, text] of generatedDocuments(topicSettings)) {
      expect(readProjectFile(path), `${path} is stale: run npm run docs`).toBe(text);
    }
  });

  it('list every table of the meta store in the storage format', () => {
    const text = readProjectFile('docs/reference/storage-format.md');
    for (const table of [...logTables, ...quorumTables])
      expect(text).toContain(`\n| \`${table}\` |`);
  });
});
