import { describe, expect, it } from 'vitest';
import { parseStorageUrl } from '../../../broker/config/storage-url.ts';

describe('parseStorageUrl', () => {
  it.each([
    ['s3://logs', { url: 's3://logs', bucket: 'logs', prefix: '' }],
    [
      's3://logs/a/b/?region=eu-west-1',
      { url: 's3://logs/a/b', prefix: 'a/b/', region: 'eu-west-1' },
    ],
    ['s3://logs?endpoint=http://[::1]:9000', { endpoint: 'http://[::1]:9000' }],
    ['file:///my%20disk/logs', { path: '/my disk/logs' }],
  ])('accepts %s', (text, expected) => {
    expect(parseStorageUrl(text, '--from')).toMatchObject(expected);
  });

  it.each([
    's3://id:hunter2@logs',
    's3://id:hunter2/x@logs',
    's3://logs?key=hunter2',
    's3://logs?endpoint=http://id:hunter2@host',
    's3://hunter2:9000/logs',
    'file://hunter2/logs',
    'file:///hunter2%',
    'hunter2',
  ])('rejects %s without quoting it', (text) => {
    expect(() => parseStorageUrl(text, '--from')).toThrow(/^invalid URL in --from: (?!.*hunter2)/);
  });
});
