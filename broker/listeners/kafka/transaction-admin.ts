/** DescribeProducers, DescribeTransactions and ListTransactions (KIP-664). */
import { EncodedList } from '../../../proto/kafka/codec.ts';
import { kafkaErrors } from '../../../proto/kafka/error-codes.ts';
import {
  describeProducersApi,
  describeTransactionsApi,
  listTransactionsApi,
} from '../../../proto/kafka/messages/transactions.ts';
import type { ElementOf, RequestOf, ResponseOf } from '../../../proto/kafka/schema.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { createFailure, type Failure } from '../../../proto/model/failure.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { TransactionDetails } from '../../api/transaction/transaction-api.ts';
import type { TransactionPhase } from '../../coordinator/transaction/core/transaction-state.ts';
import type { ProducerDescription } from '../../storage/core/producer-state.ts';
import { fetchError, kafkaError, transactionError } from './errors.ts';
import { toPartitionRef, toTopicRef } from './partitions.ts';
import { servePerKey } from './per-key.ts';
import type { KafkaRouter } from './router.ts';

type ProducersRequest = RequestOf<typeof describeProducersApi>;
type DescribedTransaction = ElementOf<
  ResponseOf<typeof describeTransactionsApi>['transactionStates']
>;

const stateNames: Readonly<Record<TransactionPhase, string>> = {
  empty: 'Empty',
  open: 'Ongoing',
  committing: 'PrepareCommit',
  aborting: 'PrepareAbort',
  committed: 'CompleteCommit',
  aborted: 'CompleteAbort',
};
/** The last two are valid filters, although no transaction here is ever in those states. */
const knownStates = new Set([...Object.values(stateNames), 'PrepareEpochFence', 'Dead']);

const idleStates = [stateNames.empty, stateNames.committed, stateNames.aborted];
/** A listed transaction is encoded the same in every version. */
const listedFormat = { version: 0, isFlexible: true };

/** Once a response has this many producers, it describes no further partition. */
const maxDescribedProducers = 100_000;
const tooManyProducers = createFailure('OVERLOADED', {
  message: `the response already has ${maxDescribedProducers} producers; describe fewer partitions at once`,
});

export function registerTransactionAdmin(router: KafkaRouter, { transactions }: BrokerApi): void {
  router.register(describeProducersApi, {
    handle: (context, request) =>
      describedProducers(request, (name, index) =>
        transactions.describeProducers(context, toPartitionRef(toTopicRef(name), index)),
      ),
    fail: (error, request) => describedProducers(request, () => error),
  });
  router.register(describeTransactionsApi, {
    handle: async (context, { transactionalIds }) => ({
      transactionStates: await servePerKey(
        context,
        transactionalIds,
        async (id) => describedTransaction(await transactions.describe(context, id)),
        failedDescription,
      ),
    }),
    fail: (error, { transactionalIds }) => ({
      transactionStates: transactionalIds.map((id) => failedDescription(id, error)),
    }),
  });
  router.register(listTransactionsApi, {
    async handle(
      context,
      { stateFilters, producerIdFilters, durationFilter, transactionalIdPattern },
    ) {
      const [states, producers] = [new Set(stateFilters), new Set(producerIdFilters)];
      const filter = {
        minDurationMs: durationFilter < 0 ? undefined : durationFilter,
        pattern: transactionalIdPattern || undefined,
        isUnfinishedOnly: states.size > 0 && !idleStates.some((state) => states.has(state)),
      };
      const transactionStates = new EncodedList(
        listTransactionsApi.response.transactionStates,
        listedFormat,
      );
      await transactions.listLocal(context, filter, ({ transactionalId, producerId, state }) => {
        const transactionState = stateNames[state];
        if (states.size > 0 && !states.has(transactionState)) return;
        if (producers.size > 0 && !producers.has(producerId)) return;
        transactionStates.push({ transactionalId, producerId, transactionState });
      });
      const unknownStateFilters = [...states].filter((state) => !knownStates.has(state));
      return { unknownStateFilters, transactionStates };
    },
    // This is the only code after which clients ask the same broker again.
    fail: (error) =>
      error.retriable
        ? kafkaError('COORDINATOR_LOAD_IN_PROGRESS', error.message)
        : transactionError(error),
  });
}

/** Each partition is described once, because repeating one would multiply a large response. */
function describedProducers(
  { topics }: ProducersRequest,
  describe: (
    topic: string,
    partition: number,
  ) => readonly ProducerDescription[] | Failure | HighwaterError,
): ResponseOf<typeof describeProducersApi> {
  let count = 0;
  const describePartition = (name: string, partitionIndex: number) => {
    const result =
      count < maxDescribedProducers ? describe(name, partitionIndex) : tooManyProducers;
    if ('code' in result) return { partitionIndex, ...fetchError(result) };
    count += result.length;
    return {
      partitionIndex,
      activeProducers: result.map((producer) => ({
        ...producer,
        coordinatorEpoch: -1,
        currentTxnStartOffset: producer.transactionStart,
      })),
    };
  };
  return {
    topics: Array.from(
      Map.groupBy(topics, ({ name }) => name),
      ([name, entries]) => ({
        name,
        partitions: Array.from(
          new Set(entries.flatMap(({ partitionIndexes }) => partitionIndexes)),
          (index) => describePartition(name, index),
        ),
      }),
    ),
  };
}

function describedTransaction(details: TransactionDetails): DescribedTransaction {
  const byTopic = Map.groupBy(details.partitions, ({ topic }) => topic);
  return {
    ...details,
    transactionState: stateNames[details.state],
    transactionTimeoutMs: details.timeoutMs,
    transactionStartTimeMs: details.startedAtMs ?? -1,
    topics: Array.from(byTopic, ([topic, refs]) => ({
      topic,
      partitions: refs.map(({ partition }) => partition),
    })),
  };
}

function failedDescription(transactionalId: string, error: HighwaterError): DescribedTransaction {
  const isUnknown = error.code === 'UNKNOWN_TRANSACTIONAL_ID';
  return {
    transactionalId,
    errorCode: isUnknown
      ? kafkaErrors.TRANSACTIONAL_ID_NOT_FOUND
      : transactionError(error).errorCode,
  };
}
