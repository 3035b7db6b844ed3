import { describeLifecycle } from '../../proto/link/lifecycle-conformance.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { describeStreams } from '../../proto/link/stream-conformance.ts';

describeStreams('the simulated network', () => createMemoryWorld());
describeLifecycle('the simulated network', () => createMemoryWorld());
