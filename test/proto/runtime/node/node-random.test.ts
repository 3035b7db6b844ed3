import { describe } from 'vitest';
import { nodeRandom } from '../../../../proto/runtime/node/node-random.ts';
import { randomConformance } from '../random.conformance.ts';

describe('nodeRandom', () => {
  randomConformance(() => nodeRandom);
});
