/**
 * Passes a call's bytes to grpc-js a few messages at a time. grpc-js turns a whole chunk into
 * messages at once, outside the scheduler and every budget. A chunk can hold 3,000 of them, and each
 * takes about 50 times its size on the heap. The rest of the chunk therefore goes back to the stream.
 */
import { Queue } from '../../../model/primitives/queue.ts';
import { frameHeaderBytes } from './direct-write.ts';
import type { ServerHttp2Stream } from './server-internals.ts';

const maxParsedMessages = 8;
/** The heap that a chunk takes, however few bytes it has. */
const chunkOverheadBytes = 256;
/** The overhead of a chunk of this size is negligible. */
const largeChunkBytes = 1_024;
/** Small chunks are reported this many at a time, so that ordinary calls rarely pay for it. */
const chunksPerReport = 16;

interface RequestFramesListener {
  /** grpc-js has been given these bytes. */
  onRead(bytes: number): void;
  /**
   * Data has arrived, even if the stream is paused. Node reopens the connection's window for such
   * data, so every stream of a connection can buffer a window of its own.
   */
  onArrival(): void;
  /** This many small chunks have arrived. Each has taken a few microseconds. */
  onSmallChunks(count: number): void;
}

export class RequestFrames {
  readonly #stream: ServerHttp2Stream;
  /** The compression flags of complete messages that have not been taken yet. grpc-js strips them. */
  readonly #flags = new Queue<boolean>();
  #headerBytesRead = 0;
  #isCompressed = false;
  /** Bytes of the current message still to come. */
  #remainingBytes = 0;
  /** Chunks in the stream's buffer. */
  #unreadChunks: number;
  /** Small chunks that grpc-js keeps until the current message is complete. */
  #partialChunks = 0;

  /** grpc-js must have attached its listener to the stream, and paused it. */
  constructor(stream: ServerHttp2Stream, listener: RequestFramesListener) {
    this.#stream = stream;
    // The frames that arrived with the headers are already there.
    this.#unreadChunks = stream.readableBuffer?.length ?? 0;
    const parsers = stream.listeners('data');
    stream.removeAllListeners('data');
    stream.on('data', (chunk) => {
      const end = this.#scan(chunk);
      for (const parse of parsers) parse(end < chunk.length ? chunk.subarray(0, end) : chunk);
      // grpc-js pauses until its messages have been read. If it does not, the call has failed.
      if (end < chunk.length && stream.isPaused()) stream.unshift(chunk.subarray(end));
      else this.#unreadChunks--;
      listener.onRead(end);
    });
    this.#watchArrivals(listener);
  }

  /** The memory of the call's chunks beyond their bytes. A client can send one for each byte. */
  get overheadBytes(): number {
    if (this.#stream.readableLength === 0) this.#unreadChunks = 0;
    return (this.#unreadChunks + this.#partialChunks) * chunkOverheadBytes;
  }

  /** Removes and returns the compression flag of the next message. */
  takeFlag(): boolean {
    return this.#flags.shift() ?? false;
  }

  #watchArrivals(listener: RequestFramesListener): void {
    let unreported = this.#unreadChunks;
    const report = (): void => {
      if (unreported < chunksPerReport) return;
      listener.onSmallChunks(unreported);
      unreported = 0;
    };
    report();
    const push = this.#stream.push.bind(this.#stream);
    this.#stream.push = (chunk) => {
      if (chunk !== null && chunk.length > 0) this.#unreadChunks++;
      if (chunk !== null && chunk.length < largeChunkBytes) unreported++;
      report();
      const wantsMore = push(chunk);
      listener.onArrival();
      return wantsMore;
    };
  }

  /** Follows the frames of a chunk, and returns how many of its bytes may be parsed now. */
  #scan(chunk: Buffer): number {
    if (chunk.length < largeChunkBytes) this.#partialChunks++;
    let at = 0;
    for (let messages = 0; at < chunk.length && messages < maxParsedMessages;) {
      if (this.#headerBytesRead < frameHeaderBytes) {
        if (this.#headerBytesRead === 0) this.#isCompressed = chunk.readUInt8(at) === 1;
        else this.#remainingBytes = this.#remainingBytes * 256 + chunk.readUInt8(at);
        this.#headerBytesRead++;
        at++;
      } else {
        const count = Math.min(this.#remainingBytes, chunk.length - at);
        this.#remainingBytes -= count;
        at += count;
      }
      if (this.#headerBytesRead === frameHeaderBytes && this.#remainingBytes === 0) {
        this.#flags.push(this.#isCompressed);
        this.#headerBytesRead = 0;
        this.#partialChunks = 0;
        messages++;
      }
    }
    return at;
  }
}
