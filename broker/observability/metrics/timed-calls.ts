/** Counts how long each call takes, by its method. A stream has no such time. */
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { RpcRegistry } from '../../../proto/runtime/rpc.ts';
import { LatencyHistogram, type TrafficStats } from './traffic.ts';

/** The same registry. What a handler throws before it has begun is not counted. */
export function timedCalls(
  registry: RpcRegistry,
  clock: Clock,
  traffic: TrafficStats,
): RpcRegistry {
  return {
    stream: (method, handler) => registry.stream(method, handler),
    unary(method, handler) {
      const latencies = new LatencyHistogram();
      // `/highwater.v1.AdminService/CreateTopic` is `AdminService/CreateTopic`.
      traffic.requestMs.set(method.path.slice(method.path.lastIndexOf('.') + 1), latencies);
      registry.unary(method, (request, context) => {
        const beganMs = clock.now();
        const answer = handler(request, context);
        const count = (): void => latencies.observe(clock.now() - beganMs);
        answer.then(count, count);
        return answer;
      });
    },
  };
}
