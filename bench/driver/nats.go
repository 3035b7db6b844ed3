package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// JetStream drops messages when its queues overflow, so the window is smaller than Kafka's.
	maxPendingMessages = 8192
	// Consecutive messages go to one stream, as with franz-go's sticky partitioner.
	messagesPerRun = 64
)

func connectNats() jetstream.JetStream {
	return must(jetstream.New(must(nats.Connect(*brokers)),
		jetstream.WithPublishAsyncMaxPending(maxPendingMessages),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) {
			check(err)
		}),
	))
}

// streamNames returns one name per partition. A stream's name is also its subject.
func streamNames() (names []string) {
	for partition := range *partitions {
		names = append(names, fmt.Sprintf("%s-%d", *topic, partition))
	}
	return names
}

func createStreams(ctx context.Context) result {
	client := connectNats()
	for _, name := range streamNames() {
		retry(func() error {
			_, err := client.CreateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: replicas})
			return err
		})
	}
	return result{}
}

func deleteStreams(ctx context.Context) result {
	client := connectNats()
	for _, name := range streamNames() {
		retry(func() error {
			if err := client.DeleteStream(ctx, name); !errors.Is(err, jetstream.ErrStreamNotFound) {
				return err
			}
			return nil
		})
	}
	return result{}
}

func publish(context.Context) result {
	client, ring, names := connectNats(), newValueRing(), streamNames()
	meter, start := startMeter(), time.Now()
	for index := 0; hasMore(index, time.Since(start)); index++ {
		subject := names[index/messagesPerRun%len(names)]
		must(client.PublishAsync(subject, ring.at(index), jetstream.WithStallWait(time.Minute)))
		meter.count(ring.at(index))
	}
	<-client.PublishAsyncComplete()
	return meter.result()
}

func publishAndAwait(ctx context.Context) result {
	ring, names := newValueRing(), streamNames()
	return awaitEach(ring, func() func(int) {
		client := connectNats()
		return func(index int) {
			value := ring.at(index)
			must(client.Publish(ctx, names[int(fingerprint(value))%len(names)], value))
			requests.Add(1)
		}
	})
}

// readStreams uses ordered consumers, which send no acknowledgements.
func readStreams(ctx context.Context) result {
	client, meter := connectNats(), sync.OnceValue(startMeter)
	var readers sync.WaitGroup
	for _, name := range streamNames() {
		readers.Go(func() {
			stream := must(client.Stream(ctx, name))
			consumer := must(stream.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{}))
			messages := must(consumer.Messages(jetstream.PullMaxMessages(2048)))
			defer messages.Stop()
			for range stream.CachedInfo().State.Msgs {
				value := must(messages.Next()).Data()
				meter().count(value)
			}
		})
	}
	readers.Wait()
	return meter().result()
}
