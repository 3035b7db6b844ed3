import { HighwaterError } from '../../../proto/model/errors.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import { nextTurn, type RequestContext } from '../../api/request.ts';

const maxConcurrentKeys = 64;

/**
 * Serves a request that names many groups, topics or other keys, each with its own outcome. A
 * repeated key is served once, because a few request bytes can ask for megabytes of response.
 * Each key waits for its own turn on the event loop, because one alone can be expensive.
 */
export async function servePerKey<Result, Key = string>(
  context: RequestContext,
  keys: Iterable<Key>,
  serve: (key: Key) => Promise<Result>,
  fail: (key: Key, error: HighwaterError) => NoInfer<Result>,
): Promise<Result[]> {
  const distinct = [...new Set(keys)];
  context.signal.throwIfAborted();
  const results: Result[] = [];
  const concurrency = Math.min(distinct.length, maxConcurrentKeys);
  await forEachConcurrent(distinct.entries(), concurrency, async ([index, key]) => {
    if (distinct.length > 1) await nextTurn(context);
    results[index] = await serve(key).catch((caught) => fail(key, HighwaterError.from(caught)));
  });
  return results;
}
