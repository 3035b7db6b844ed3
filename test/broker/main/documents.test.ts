import { expect, it } from 'vitest';
import { generatedDocuments } from '../../../broker/main/build/reference-docs.ts';
import { logTables } from '../../../broker/storage/log-store.ts';
import { quorumTables } from '../../../controller/raft/store-rows.ts';
import { topicSettings } from '../../../proto/model/topic-settings.ts';
import { textOf } from '../../house/sources.ts';

it('documents made from tables say what the tables say', () => {
  for (const [path, text] of generatedDocuments(topicSettings)) {
    expect(textOf(path), `${path} is stale: run npm run docs`).toBe(text);
  }
});

it('the storage format tells of every table of the meta store', () => {
  const text = textOf('docs/storage-format.md');
  for (const table of [...logTables, ...quorumTables]) expect(text).toContain(`\n| \`${table}\` |`);
});
