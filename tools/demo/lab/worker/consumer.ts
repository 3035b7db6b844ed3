/** The lab's consumer. It follows the log, and reads all of it again when it is asked to. */
import type { Client } from '../../../../client/client.ts';
import type { Session } from '../../../../client/session.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { sleep } from '../../../../proto/runtime/sleep.ts';
import type { Sentence } from '../../recorder/sentences.ts';
import { formatMs } from '../../recorder/wording.ts';
import { type ReadSettings, readsFromLeader } from '../messages.ts';
import type { ApplicationContext } from './producer.ts';
import { formatNames, target } from './records.ts';

const rereadAfterMs = 1_000;
/** A read that takes longer than this is said to wait. */
const promptMs = 50;
const readTimeoutMs = 30_000;

const promises: Readonly<Record<ReadSettings['consistency'], string>> = {
  any: 'At consistency "any", a replica answers at once with what it knows to be committed, however old that is.',
  session:
    'At consistency "session", the read carries a token with the producer’s last write. The replica answers only once its high watermark has passed that.',
  leader:
    'At consistency "leader", the leader answers with what is below its high watermark. One that has been replaced may not know it.',
  linearizable:
    'At consistency "linearizable", the leader first proves through the controllers that it still leads.',
};

export class LabConsumer {
  readonly #context: ApplicationContext;
  readonly #client: Client;
  #settings: ReadSettings;
  #following = new AbortController();
  /** The offset after the last record that was followed. */
  #next = 0n;

  constructor(context: ApplicationContext, client: Client, settings: ReadSettings) {
    this.#context = context;
    this.#client = client;
    this.#settings = settings;
    void this.#follow(this.#following.signal, 'earliest');
  }

  configure(changes: Partial<ReadSettings>): void {
    const { readFrom = this.#settings.readFrom, consistency = this.#settings.consistency } =
      changes;
    this.#settings = { readFrom, consistency };
    const text = `The consumer now reads from ${this.#source}, at consistency "${consistency}".`;
    this.#context.journal.tell(['step', text, promises[consistency]]);
    this.#following.abort();
    this.#following = new AbortController();
    void this.#follow(this.#following.signal, { offset: this.#next });
  }

  /** Reads the log as far as its replica lets it. `token` is that of the producer's session. */
  async readOnce(token: string): Promise<void> {
    const { clock, journal, ledger } = this.#context;
    const [source, settings, startMs] = [this.#source, this.#settings, clock.now()];
    const why = promises[settings.consistency];
    const acknowledged = ledger.acknowledgedNames;
    journal.tell(['step', `The consumer asks ${source} for the whole log.`, why]);
    const timer = clock.after(promptMs, () =>
      journal.tell(['event', `The read waits for ${source}.`, why]),
    );
    try {
      const names = await this.#readAll(this.#client.session(token));
      const missed = acknowledged.filter((name) => !names.includes(name));
      const read = { names, missed, tookMs: clock.now() - startMs };
      journal.add({ kind: 'read', atMs: journal.elapsedMs, ...settings, ...read });
      journal.tell(describeRead(read, why));
    } catch (caught) {
      const { code, message } = HighwaterError.from(caught);
      const outcome =
        code === 'CANCELLED' ? `gives up after ${formatMs(readTimeoutMs)}` : `fails with ${code}`;
      journal.tell([
        'loss',
        `The read from ${source} ${outcome}.`,
        code === 'CANCELLED' ? why : message,
      ]);
    } finally {
      timer.cancel();
    }
  }

  get #source(): string {
    return readsFromLeader(this.#settings) ? 'the leader' : `node ${this.#settings.readFrom}`;
  }

  get #options() {
    return { ...target, readFrom: this.#settings.readFrom, level: this.#settings.consistency };
  }

  /** A bounded reader would not do: it asks the leader where the log ends, and waits for that. */
  async #readAll(session: Session): Promise<string[]> {
    const timeout = new AbortController();
    const timer = this.#context.clock.after(readTimeoutMs, () => timeout.abort());
    const reader = this.#client.reader({ ...this.#options, session, signal: timeout.signal });
    const names: string[] = [];
    // The loop reports any error.
    reader.caughtUp().then(
      () => reader.close(),
      () => undefined,
    );
    try {
      for await (const record of reader) names.push(record.text());
      return names;
    } finally {
      timer.cancel();
    }
  }

  /** After an error it starts again from the beginning. The ledger counts each record once. */
  async #follow(
    signal: AbortSignal,
    start: 'earliest' | { readonly offset: bigint },
  ): Promise<void> {
    const { clock, journal, ledger } = this.#context;
    for (let [from, lastCode] = [start, '']; !signal.aborted; await sleep(clock, rereadAfterMs)) {
      try {
        for await (const record of this.#client.reader({ ...this.#options, from, signal })) {
          const place = { offset: Number(record.offset), leaderEpoch: record.leaderEpoch };
          ledger.onRead({ atMs: journal.elapsedMs, acks: 'all', value: record.text(), ...place });
          [this.#next, lastCode] = [record.offset + 1n, ''];
        }
      } catch (caught) {
        const { code, message } = HighwaterError.from(caught);
        if (code !== lastCode && !signal.aborted)
          journal.tell(['loss', `The consumer fails with ${code}, and starts again.`, message]);
        [from, lastCode] = ['earliest', code];
      }
    }
  }
}

function describeRead(
  { names, missed, tookMs }: { names: string[]; missed: string[]; tookMs: number },
  why: string,
): Sentence {
  const text = `The read returns ${names.length === 0 ? 'nothing' : formatNames(names)} after ${formatMs(tookMs)}.`;
  if (missed.length === 0) return ['event', `${text} It misses no acknowledged record.`, why];
  return ['loss', `${text} It is stale: it misses the acknowledged ${formatNames(missed)}.`, why];
}
