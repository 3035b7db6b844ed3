package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/synadia-io/orbit.go/jetstreamext"
)

// Each stream has up to 2,048 messages in flight, and acknowledges 512 at a time.
var flowControl = jetstreamext.FastPublishFlowControl{Flow: 512, MaxOutstandingAcks: 4, AckTimeout: time.Minute}

func connectNats() jetstream.JetStream {
	return must(jetstream.New(must(nats.Connect(*brokers))))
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
			_, err := client.CreateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: replicas, AllowBatchPublish: true})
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

// publish uses fast batch publishing, with one batch for each stream. A gap is an error.
func publish(ctx context.Context) result {
	client, ring, names := connectNats(), newValueRing(), streamNames()
	meter, start := startMeter(), time.Now()
	var publishers sync.WaitGroup
	for first, name := range names {
		publishers.Go(func() {
			batch := must(jetstreamext.NewFastPublisher(client, flowControl, jetstreamext.WithFastPublisherErrorHandler(check)))
			for index := first; hasMore(index, time.Since(start)); index += len(names) {
				must(batch.Add(name, ring.at(index)))
				meter.count(ring.at(index))
			}
			must(batch.Close(ctx))
		})
	}
	publishers.Wait()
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
