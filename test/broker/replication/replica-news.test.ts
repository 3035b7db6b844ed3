import { expect, it } from 'vitest';
import { ReplicaNews } from '../../../broker/replication/replica-news.ts';
import { type Logger, silentLogger } from '../../../proto/runtime/logger.ts';
import { VirtualTime } from '../../support/runtime/virtual-time.ts';

it('what happens to thousands of replicas at once takes tens of lines, and each is told at debug', async () => {
  const time = new VirtualTime();
  const lines: string[] = [];
  let details = 0;
  const logger: Logger = {
    ...silentLogger,
    info: (event, message) => void lines.push(`${event}: ${message}`),
    debug: () => void details++,
  };
  const news = new ReplicaNews(time.clockFor('broker'), logger);
  const tell = (event: string, count: number): void => {
    for (let partition = 0; partition < count; partition++) news.tell(event, 'So.', { partition });
  };
  tell('became-leader', 5_000);
  tell('stepped-down', 3);
  await time.advance(1_100);
  expect(lines).toHaveLength(10 + 3 + 1);
  expect(details).toBe(4_990);
  expect(lines.at(-1)).toContain('became-leader: So. The same holds for 4990 more');
  // The next incident is told anew, and a node that stops leaves nothing out.
  tell('became-leader', 11);
  news.close();
  expect(lines).toHaveLength(14 + 10 + 1);
  expect(lines.at(-1)).toContain('1 more');
});

it('a loss of records is a warning, and so is the count of further ones, however many logs were cut before', () => {
  const warned: string[] = [];
  const logger: Logger = { ...silentLogger, warn: (event) => void warned.push(event) };
  const news = new ReplicaNews(new VirtualTime().clockFor('broker'), logger);
  for (const event of ['truncated', 'committed-records-cut']) {
    for (let partition = 0; partition < 50; partition++) news.tell(event, 'So.', { partition });
  }
  news.close();
  expect(warned).toEqual(Array.from({ length: 10 + 1 }, () => 'committed-records-cut'));
});
