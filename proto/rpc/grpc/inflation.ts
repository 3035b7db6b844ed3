/**
 * Compressed messages are inflated here, a few at a time and only once they are asked for. The library inflates all
 * that arrive side by side: a megabyte on the wire would be a gigabyte in memory, which no bound has counted.
 */
import { promisify } from 'node:util';
import { gunzip, inflate } from 'node:zlib';
import { HighwaterError } from '../../model/errors.ts';
import { Semaphore } from '../../runtime/concurrency.ts';

/** Rejects with the error that ends the call. */
export type Inflate = (
  message: Buffer,
  bytesMax: number,
  isWanted: () => boolean,
) => Promise<Buffer>;

const encodingHeader = 'grpc-encoding';
const inflaters = new Map<unknown, (bytes: Buffer, options: object) => Promise<Buffer>>([
  ['gzip', promisify(gunzip)],
  ['deflate', promisify(inflate)],
]);

/** The disks need threads of the same pool. */
const atOnce = 2;

/** Earlier messages of a stream may be under way. */
const unsure = { outcome: 'maybe-written' } as const;

/** Of one server. */
export class Inflation {
  readonly #turns = new Semaphore(atOnce);

  /** Takes the encoding out of the headers of a call, so that the library leaves its messages as they come. */
  takeOver(headers: Record<string, unknown>): Inflate | undefined {
    const inflater = inflaters.get(headers[encodingHeader]);
    if (inflater === undefined) return undefined;
    headers[encodingHeader] = 'identity';
    return (message, bytesMax, isWanted) =>
      this.#turns.run(async () => {
        if (!isWanted()) throw new HighwaterError('CANCELLED', 'the caller has gone');
        return inflater(message, { maxOutputLength: bytesMax }).catch((caught: unknown) => {
          throw caught instanceof RangeError
            ? new HighwaterError(
                'MESSAGE_TOO_LARGE',
                `a message inflates beyond ${bytesMax} bytes`,
                unsure,
              )
            : new HighwaterError('INTERNAL', 'a compressed message cannot be inflated', unsure);
        });
      });
  }
}
