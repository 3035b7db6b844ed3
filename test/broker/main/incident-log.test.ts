import { expect, it } from 'vitest';
import { tellFenced } from '../../../broker/main/incident-log.ts';
import { type Logger, silentLogger } from '../../../proto/runtime/logger.ts';

it('a broker that is fenced is a warning, unless it had asked to stop', () => {
  const warned: string[] = [];
  const logger: Logger = { ...silentLogger, warn: (event) => warned.push(event) };
  tellFenced(logger, true, true);
  expect(warned).toEqual([]);
  tellFenced(logger, true, false);
  expect(warned).toEqual(['broker-fenced']);
});
