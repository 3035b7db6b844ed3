package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	replicas              = 3
	recordsPerTransaction = 10
)

// connect returns a client with the same settings for every broker. Idempotence and acks=all are
// franz-go's defaults.
func connect(options ...kgo.Opt) *kgo.Client {
	options = append(options,
		kgo.SeedBrokers(strings.Split(*brokers, ",")...),
		kgo.DefaultProduceTopic(*topic),
		kgo.WithHooks(requestCounter{}),
	)
	if !*useDefaults {
		options = append(options,
			kgo.ProducerLinger(time.Duration(*lingerMs)*time.Millisecond),
			kgo.ProducerBatchCompression(codec()),
			kgo.MaxBufferedBytes(32<<20),
			kgo.MaxBufferedRecords(1<<20),
			// With the default delays, a round would measure the client's sleep before a retry.
			kgo.MetadataMinAge(100*time.Millisecond),
			kgo.ConcurrentTransactionsBackoff(2*time.Millisecond),
		)
	}
	if limit := int32(*batchBytes); limit > 0 {
		options = append(options, kgo.ProducerBatchMaxBytes(limit))
	}
	if limit := int32(*fetchBytes); limit > 0 {
		options = append(options, kgo.FetchMaxPartitionBytes(limit))
	}
	return must(kgo.NewClient(options...))
}

func codec() kgo.CompressionCodec {
	found, isKnown := map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}[*compression]
	if !isKnown {
		check(fmt.Errorf("unknown compression %q; expected none, lz4 or zstd", *compression))
	}
	return found
}

// A requestCounter counts the Produce and Fetch requests of a client.
type requestCounter struct{}

func (requestCounter) OnBrokerE2E(_ kgo.BrokerMetadata, apiKey int16, _ kgo.BrokerE2E) {
	const produceKey, fetchKey = 0, 1
	if apiKey == produceKey || apiKey == fetchKey {
		requests.Add(1)
	}
}

func newRecord(ring valueRing, index int) *kgo.Record {
	record := &kgo.Record{Value: ring.at(index)}
	if *keyed {
		record.Key = record.Value[*valueBytes-8:]
	}
	return record
}

// connectProducer loads the metadata and a producer ID before the clock starts.
func connectProducer(ctx context.Context) *kgo.Client {
	client := connect()
	check(client.ProduceSync(ctx, &kgo.Record{}).FirstErr())
	return client
}

// createTopic also writes an empty record to each partition, so that replication is running before
// the measurement starts. The consumer ignores those records.
func createTopic(ctx context.Context) result {
	client := connect(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
	admin := kadm.NewClient(client)
	settings := map[string]*string{}
	for setting := range strings.SplitSeq(*config, ",") {
		if name, value, _ := strings.Cut(setting, "="); name != "" {
			settings[name] = &value
		}
	}
	retry(func() error {
		if live, err := admin.ListBrokers(ctx); err != nil || len(live) < replicas {
			return errors.Join(err, fmt.Errorf("%d of %d brokers are up", len(live), replicas))
		}
		return nil
	})
	must(admin.CreateTopic(ctx, int32(*partitions), replicas, settings, *topic))
	var leader int32
	retry(func() error {
		topics, err := admin.ListTopics(ctx, *topic)
		found := topics[*topic].Partitions
		for partition := range int32(*partitions) {
			if len(found[partition].ISR) < replicas || found[partition].Leader < 0 {
				return errors.Join(err, fmt.Errorf("partition %d is not fully in sync", partition))
			}
		}
		leader = found[0].Leader
		return nil
	})
	var empty []*kgo.Record
	for partition := range int32(*partitions) {
		empty = append(empty, &kgo.Record{Partition: partition})
	}
	check(client.ProduceSync(ctx, empty...).FirstErr())
	return result{Leader: leader}
}

func deleteTopic(ctx context.Context) result {
	_, err := kadm.NewClient(connect()).DeleteTopic(ctx, *topic)
	if !errors.Is(err, kerr.UnknownTopicOrPartition) {
		check(err)
	}
	return result{}
}

func produce(ctx context.Context) result {
	client, ring := connectProducer(ctx), newValueRing()
	meter, start := startMeter(), time.Now()
	for index := 0; ; index++ {
		due := waitUntilDue(start, index)
		if !hasMore(index, due.Sub(start)) {
			break
		}
		client.Produce(ctx, newRecord(ring, index), func(record *kgo.Record, err error) {
			check(err)
			meter.acknowledge(record.Value, due)
		})
	}
	check(client.Flush(ctx))
	return meter.result()
}

func await(ctx context.Context) result {
	ring := newValueRing()
	return awaitEach(ring, func() func(int) {
		client := connectProducer(ctx)
		return func(index int) { check(client.ProduceSync(ctx, newRecord(ring, index)).FirstErr()) }
	})
}

// deliver counts the records that its consumer receives. A header says when each was due.
func deliver(ctx context.Context) result {
	producer, ring := connectProducer(ctx), newValueRing()
	consumer := connect(kgo.ConsumeTopics(*topic))
	check(consumer.PollFetches(ctx).Err())
	meter, start, count := startMeter(), time.Now(), int(*rate**seconds)
	go func() {
		for index := range count {
			due := binary.BigEndian.AppendUint64(nil, uint64(waitUntilDue(start, index).Sub(start)))
			record := newRecord(ring, index)
			record.Headers = []kgo.RecordHeader{{Key: "due", Value: due}}
			producer.Produce(ctx, record, func(_ *kgo.Record, err error) { check(err) })
		}
	}()
	for received := 0; received < count; {
		fetches := consumer.PollFetches(ctx)
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) {
			if len(record.Value) > 0 {
				due := time.Duration(binary.BigEndian.Uint64(record.Headers[0].Value))
				meter.acknowledge(record.Value, start.Add(due))
				received++
			}
		})
	}
	check(producer.Flush(ctx))
	return meter.result()
}

// waitUntilDue returns a record's scheduled time, which does not move when the broker stalls.
func waitUntilDue(start time.Time, index int) time.Time {
	if *rate == 0 {
		return time.Now()
	}
	// Records are due in groups each millisecond, because shorter sleeps waste CPU.
	due := start.Add(time.Duration(float64(index)*1000 / *rate) * time.Millisecond)
	time.Sleep(time.Until(due))
	return due
}

func transact(ctx context.Context) result {
	producers := make([]*kgo.Client, *clients)
	for index := range producers {
		producers[index] = connect(kgo.TransactionalID(fmt.Sprintf("%s-%d", *topic, index)),
			kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	inParallel(producers, func(client *kgo.Client) {
		// The first transaction on a cluster waits for the coordinator's topic to be created.
		retry(func() error {
			_, _, err := client.ProducerID(ctx)
			return err
		})
		commit(ctx, client, &kgo.Record{})
	})
	ring := newValueRing()
	meter, start := startMeter(), time.Now()
	inParallel(producers, func(client *kgo.Client) {
		for index := 0; hasMore(index, time.Since(start)); index += recordsPerTransaction {
			began := time.Now()
			batch := make([]*kgo.Record, recordsPerTransaction)
			for at := range batch {
				batch[at] = &kgo.Record{Partition: int32(at % *partitions), Value: ring.at(index + at)}
			}
			commit(ctx, client, batch...)
			for _, record := range batch {
				meter.acknowledge(record.Value, began)
			}
		}
	})
	return meter.result()
}

func commit(ctx context.Context, client *kgo.Client, batch ...*kgo.Record) {
	check(client.BeginTransaction())
	for _, record := range batch {
		client.Produce(ctx, record, func(_ *kgo.Record, err error) { check(err) })
	}
	check(client.Flush(ctx))
	check(client.EndTransaction(ctx, kgo.TryCommit))
}

func endOffsets(ctx context.Context, client *kgo.Client) map[int32]kadm.ListedOffset {
	var ends kadm.ListedOffsets
	retry(func() (err error) {
		ends, err = kadm.NewClient(client).ListEndOffsets(ctx, *topic)
		return errors.Join(err, ends.Error())
	})
	return ends[*topic]
}

// consume reads to the end offsets instead of to an expected count, so that it sees duplicates.
// It is timed from the first response.
func consume(ctx context.Context) result {
	// A partition may end with a transaction marker, which must advance the position too.
	options := []kgo.Opt{kgo.ConsumeTopics(*topic), kgo.KeepControlRecords()}
	if *committed {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	client, meter := connect(options...), sync.OnceValue(startMeter)
	positions := map[int32]int64{}
	poll := func(ctx context.Context) {
		client.PollFetches(ctx).EachPartition(func(fetched kgo.FetchTopicPartition) {
			if !errors.Is(fetched.Err, context.Canceled) {
				check(fetched.Err)
			}
			for _, record := range fetched.Records {
				if len(record.Value) > 0 && !record.Attrs.IsControl() {
					meter().count(record.Value)
				}
			}
			if count := len(fetched.Records); count > 0 {
				positions[fetched.Partition] = fetched.Records[count-1].Offset + 1
			}
		})
	}
	if *follow {
		following, stop := signal.NotifyContext(ctx, os.Interrupt)
		for following.Err() == nil {
			poll(following)
		}
		stop()
	}
	for partition, end := range endOffsets(ctx, client) {
		for positions[partition] < end.Offset {
			poll(ctx)
		}
	}
	return meter().result()
}
