import assert from 'node:assert/strict';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { parseRecordsQuery } from '../../../../tools/console/server/record-pages.ts';
import { RequestFields } from '../../../../tools/console/server/request-fields.ts';
import type { FuzzTarget } from '../runner.ts';

/** The web console's query strings and forms. */
export const consoleFieldsTarget: FuzzTarget = {
  name: 'console-fields',
  async seeds() {
    return [
      'topic=a&partition=1&from=@17&count=9&search=x&key=k',
      'topic=a&before=end&where=value.a[0]["b"] >= 1.5 and header.h contains "x"',
      'topic=a&from=3&headers=a%3Db%0Ac%3D',
    ].map((text) => Buffer.from(text));
  },
  check(input) {
    const params = new URLSearchParams(input.toString());
    try {
      new RequestFields(params).pairs('headers');
      const { count } = parseRecordsQuery(params);
      assert.ok(count >= 1 && count <= 200, 'the page size is outside its limits');
    } catch (caught) {
      if (!(caught instanceof HighwaterError) || caught.code !== 'INVALID_REQUEST') throw caught;
    }
  },
};
