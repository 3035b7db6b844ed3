import { expect, it } from 'vitest';
import { emptyImage } from '../../../proto/metadata/image.ts';
import { systemTopics } from '../../../proto/metadata/topic-name.ts';
import { readProjectFile } from '../../support/repository.ts';

/** The second column of the page's tables. */
const entries = readProjectFile('docs/reference/state.md')
  .split('\n')
  .flatMap((line) => line.split(' | ')[1] ?? []);

/** The cases of a message's `oneof body`, or else the values that the comment on its `kind` lists. */
function recordKinds(area: string): string[] {
  const schema = readProjectFile(`proto/schema/highwater/${area}/v1/records.proto`);
  const cases = /oneof body \{([^}]*)/.exec(schema)?.[1]?.match(/\w+(?= = )/g);
  const listed = /RecordKey \{\n *\/\/ (.*)\n *string kind/
    .exec(schema)?.[1]
    ?.match(/(?<=")[\w-]+(?=")/g);
  return (cases ?? listed ?? [])
    .filter((kind) => kind !== 'no-op')
    .map((kind) => kind.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase()));
}

function unlisted(names: readonly string[], among: readonly string[]): string[] {
  expect(names).not.toEqual([]);
  return names.filter((name) => !among.some((entry) => entry.includes(`\`${name}\``)));
}

it('the table of state has every field of the metadata, and every internal topic', () => {
  expect(unlisted([...Object.keys(emptyImage), ...systemTopics], entries)).toEqual([]);
});

it.each(['group', 'lock', 'queue'])('the table of state has every kind of %s record', (area) => {
  const rows = entries.filter((entry) => entry.startsWith(`\`__${area}s\``));
  expect(unlisted(recordKinds(area), rows)).toEqual([]);
});
