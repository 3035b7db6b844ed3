/** A producer that sends as fast as the cluster acknowledges. */
import type { Producer, ProducerRecord, SentBatch } from '../../client/index.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { LoadOutcome, ProduceRequest } from './requests.ts';
import { SteadyLoad } from './steady-load.ts';
import type { ValueRing } from './values.ts';

const groupBytes = 1024 * 1024;
/** Of a writer's records one in so many is sent with a promise, for its latency. */
const timedEvery = 251;

/** Runs the request; the clock stops at the last acknowledgement. */
export async function produceLoad(
  producer: Producer,
  request: ProduceRequest,
  ring: ValueRing,
): Promise<LoadOutcome> {
  await producer.send({ topic: request.topic, partition: 0, value: ring.at(0) });
  const faults: string[] = [];
  const cpuBefore = process.cpuUsage();
  const began = performance.now();
  const send = { batch: sendBatches, writer: writeAll, send: sendEach }[request.form];
  const rest = { ...request, count: request.count - 1 };
  const steady = new SteadyLoad();
  const acknowledged = await send(producer, rest, { ring, faults, steady });
  const seconds = (performance.now() - began) / 1000;
  const cpu = process.cpuUsage(cpuBefore);
  const outcome = { cpu, tally: ring.tally(acknowledged + 1), latency: undefined, faults };
  return { ...outcome, seconds, ...(request.isSaturated === true ? steady.measured() : {}) };
}

interface Source {
  readonly ring: ValueRing;
  readonly faults: string[];
  readonly steady: SteadyLoad;
}

function recordAt(request: ProduceRequest, ring: ValueRing, index: number): ProducerRecord {
  const value = ring.at(index);
  const { topic } = request;
  return request.isKeyed ? { topic, key: String(index), value } : { topic, value };
}

async function sendBatches(
  producer: Producer,
  request: ProduceRequest,
  { ring, faults }: Source,
): Promise<number> {
  const { count, valueBytes, inFlight } = request;
  const groupRecords = Math.ceil(groupBytes / valueBytes);
  const underWayMax = Math.max(1, Math.floor(inFlight / (groupRecords * valueBytes)));
  const underWay: Promise<SentBatch>[] = [];
  let acknowledged = 0;
  const oldest = async (): Promise<void> => {
    try {
      acknowledged += (await underWay.shift())?.count ?? 0;
    } catch (caught) {
      tell(faults, caught);
    }
  };
  for (let sent = 0; sent < count; ) {
    const records: ProducerRecord[] = [];
    for (const end = Math.min(count, sent + groupRecords); sent < end; sent++)
      records.push(recordAt(request, ring, sent + 1));
    underWay.push(producer.sendBatch(records));
    if (underWay.length >= underWayMax) await oldest();
  }
  while (underWay.length > 0) await oldest();
  return acknowledged;
}

/** A whole `sendBatch` is under way until the last of many partitions has answered; of a writer only what is. */
async function writeAll(
  producer: Producer,
  request: ProduceRequest,
  { ring, faults, steady }: Source,
): Promise<number> {
  const { count, valueBytes, inFlight } = request;
  const underWayMax = inFlight / valueBytes;
  const writer = producer.writer();
  const timings: Promise<unknown>[] = [];
  let timed = 0;
  const sendTimed = (record: ProducerRecord): undefined => {
    const timing = steady.time(producer.send(record)).then(() => timed++);
    timings.push(timing.catch((caught: unknown) => tell(faults, caught)));
  };
  try {
    for (let sent = 0; sent < count; ) {
      const record = recordAt(request, ring, ++sent);
      const room = sent % timedEvery === 0 ? sendTimed(record) : writer.write(record);
      if (room !== undefined) await room;
      if (sent === 2 * underWayMax) steady.begins(writer.writtenCount + timed);
      while (sent - writer.writtenCount - timed >= underWayMax)
        await new Promise((go) => setTimeout(go, 1));
    }
    steady.ends(writer.writtenCount + timed);
    await Promise.all([writer.flush(), ...timings]);
  } catch (caught) {
    tell(faults, caught);
  }
  return writer.writtenCount + timed;
}

function sendEach(
  producer: Producer,
  request: ProduceRequest,
  { ring, faults }: Source,
): Promise<number> {
  const { count, inFlight } = request;
  return new Promise((resolve) => {
    let sent = 0;
    let decided = 0;
    let acknowledged = 0;
    let isFilling = false;
    const fill = (): void => {
      isFilling = false;
      while (sent < count && sent - decided < inFlight)
        producer.send(recordAt(request, ring, ++sent)).then(onReceipt, onFailure);
      if (decided === count) resolve(acknowledged);
    };
    const onDecided = (): void => {
      decided++;
      if (isFilling) return;
      isFilling = true;
      queueMicrotask(fill);
    };
    const onReceipt = (): void => {
      acknowledged++;
      onDecided();
    };
    const onFailure = (caught: unknown): void => {
      tell(faults, caught);
      onDecided();
    };
    fill();
  });
}

const faultsMax = 5;

/** Notes the first few errors. */
export function tell(faults: string[], caught: unknown): void {
  if (faults.length < faultsMax) faults.push(String(HighwaterError.from(caught)));
}
