/** The lab's producer. It is Highwater's own client, with its default settings. */
import type { Client } from '../../../../client/client.ts';
import type { Producer } from '../../../../client/producer/producer.ts';
import type { Receipt } from '../../../../client/producer/receipt.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { Clock, Timer } from '../../../../proto/runtime/clock.ts';
import type { ClusterRecorder } from '../../recorder/cluster-recorder.ts';
import { formatCount, formatMs, formatNodes } from '../../recorder/wording.ts';
import type { LabSettings } from '../messages.ts';
import type { Journal } from './journal.ts';
import type { Ledger } from './ledger.ts';
import { recordName, target } from './records.ts';

export interface ApplicationContext {
  readonly clock: Clock;
  readonly journal: Journal;
  readonly ledger: Ledger;
  readonly recorder: ClusterRecorder;
}

/** Of a stream, only a record that took this much longer than the one before is narrated. */
const stallMs = 250;

const waitsFor: Readonly<Record<LabSettings['acks'], string>> = {
  leader: 'only for its own copy',
  'semi-sync': 'until a majority of the replicas has the record',
  all: 'for every member of the ISR',
};

export class LabProducer {
  acks: LabSettings['acks'];
  readonly #context: ApplicationContext;
  readonly #client: Client;
  readonly #producer: Producer;
  #sent = 0;
  #timer: Timer | undefined;
  #lastLatencyMs = 0;
  /** The problems that have been narrated since the last acknowledgement. */
  readonly #told = new Set<string>();

  constructor(context: ApplicationContext, client: Client, acks: LabSettings['acks']) {
    this.acks = acks;
    this.#context = context;
    this.#client = client;
    this.#producer = client.producer({ onRetry: ({ error }) => this.#onRetry(error) });
  }

  /** Says how far its writes have got. */
  get token(): string {
    return this.#client.session().token();
  }

  /** Gets a producer ID and a connection to node 1, which would otherwise delay the first record. */
  async warmUp({ admin }: Client): Promise<void> {
    const topic = 'warm-up';
    await admin.createTopic({ name: topic, assignment: [[1]] });
    await this.#producer.send({ topic, value: '' });
    await admin.deleteTopic(topic);
  }

  sendOne(): void {
    const text = `The producer sends record ${recordName(this.#sent)} at acks=${this.acks}.`;
    const why = `The leader appends it to its log, waits ${waitsFor[this.acks]}, and then answers.`;
    this.#context.journal.tell(['step', text, why]);
    this.#send(true);
  }

  stream(perSecond: number): void {
    const rate = perSecond === 1 ? 'a record' : `${perSecond} records`;
    const text = perSecond === 0 ? 'stops sending' : `sends ${rate} a second`;
    this.#context.journal.tell(['step', `The producer ${text}.`]);
    this.#timer?.cancel();
    const next = (): void => {
      this.#send(false);
      this.#timer = this.#context.clock.after(1_000 / perSecond, next);
    };
    if (perSecond > 0) next();
  }

  #send(isNarrated: boolean): void {
    const { clock, ledger } = this.#context;
    const [value, sentMs, { acks }] = [recordName(this.#sent++), clock.now(), this];
    ledger.onSent();
    this.#producer.send({ ...target, value }, { acks }).then(
      (receipt) => {
        const latencyMs = clock.now() - sentMs;
        if (isNarrated || latencyMs > this.#lastLatencyMs + stallMs)
          this.#tellAcknowledged(value, acks, receipt, latencyMs);
        this.#onAcknowledged(value, receipt, latencyMs);
      },
      (error: unknown) => this.#onFailed(value, HighwaterError.from(error)),
    );
  }

  #tellAcknowledged(value: string, acks: LabSettings['acks'], receipt: Receipt, ms: number): void {
    this.#context.journal.tell([
      'event',
      `Record ${value} is acknowledged after ${formatMs(ms)}, at offset ${formatCount(Number(receipt.offset))}.`,
      `At acks=${acks}, the leader waits ${waitsFor[acks]}. When it was acknowledged, the record was known to be on ${formatNodes(receipt.storedBy)}.`,
    ]);
  }

  #onAcknowledged(value: string, receipt: Receipt, latencyMs: number): void {
    const { journal, ledger, recorder } = this.#context;
    const { acks, offset, leaderEpoch } = receipt;
    this.#lastLatencyMs = latencyMs;
    this.#told.clear();
    recorder.onAcknowledged(receipt, value, latencyMs);
    const atMs = journal.elapsedMs;
    ledger.onAcknowledged({ atMs, acks, offset: Number(offset), leaderEpoch, value });
  }

  #onRetry({ code, message }: HighwaterError): void {
    if (this.#told.has(code)) return;
    this.#told.add(code);
    this.#context.journal.tell([
      'event',
      `The producer cannot write (${code}), and keeps trying.`,
      `It holds on to the records that were not acknowledged, and a leader recognizes any that it gets twice. The error is: ${message}`,
    ]);
  }

  #onFailed(value: string, { code, message }: HighwaterError): void {
    this.#context.ledger.onFailed();
    if (this.#told.has(`failed ${code}`)) return;
    this.#told.add(`failed ${code}`);
    this.#context.journal.tell([
      'loss',
      `The producer gives up on record ${value} (${code}).`,
      `The application is told, so the record does not count as lost. The error is: ${message}`,
    ]);
  }
}
