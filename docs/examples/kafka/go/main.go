// Creates a topic, writes three records and reads them in a group. Arguments: BROKERS TOPIC.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	if err := run(context.Background(), strings.Split(os.Args[1], ","), os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, brokers []string, topic string) error {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(brokers...),
		kgo.ConsumerGroup(topic+"-billing"),
		kgo.DisableAutoCommit(),
	)
	if err != nil {
		return err
	}
	defer client.Close()

	if _, err := kadm.NewClient(client).CreateTopic(ctx, 3, -1, nil, topic); err != nil {
		return err
	}

	items := []string{"book", "lamp", "chair"}
	for _, item := range items {
		record := &kgo.Record{Topic: topic, Key: []byte("customer-7"), Value: []byte(item)}
		if err := client.ProduceSync(ctx, record).FirstErr(); err != nil {
			return err
		}
	}

	client.AddConsumeTopics(topic)
	for read := 0; read < len(items); {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, record := range fetches.Records() {
			fmt.Printf("%s: %s\n", record.Key, record.Value)
			read++
		}
	}
	return client.CommitUncommittedOffsets(ctx)
}
