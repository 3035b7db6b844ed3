import { describeRpc } from '../rpc.conformance.ts';
import { GrpcFixture } from './grpc-fixture.ts';

describeRpc('gRPC', () => new GrpcFixture());
