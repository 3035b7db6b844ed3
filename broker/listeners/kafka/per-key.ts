import { HighwaterError } from '../../../proto/model/errors.ts';
import { nextTurn, type RequestContext } from '../../api/request.ts';

const keysPerSlice = 64;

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
  const results: Result[] = [];
  while (results.length < distinct.length) {
    context.signal.throwIfAborted();
    const slice = distinct.slice(results.length, results.length + keysPerSlice);
    const pending = slice.map(async (key) => {
      if (distinct.length > 1) await nextTurn(context);
      return serve(key).catch((caught: unknown) => fail(key, HighwaterError.from(caught)));
    });
    results.push(...(await Promise.all(pending)));
  }
  return results;
}
