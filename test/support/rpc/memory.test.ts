import { describeRpc } from '../../proto/rpc/rpc.conformance.ts';
import { MemoryRpcFixture } from './memory-rpc-fixture.ts';

describeRpc('in memory', () => new MemoryRpcFixture());
