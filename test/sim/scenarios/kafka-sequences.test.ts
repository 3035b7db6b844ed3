import { describe, it } from 'vitest';
import { sequenceScenarios } from './kafka-sequences.ts';

describe('the sequences of a Kafka producer', () => {
  it.each(Object.entries(sequenceScenarios))('%s', (_title, run) => run());
});
