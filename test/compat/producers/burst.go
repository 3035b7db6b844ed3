// Sends 8,000 incompressible records of 10 KB from each of three franz-go clients with default settings.
package main

import (
	"context"
	"crypto/rand"
	"log"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	time.AfterFunc(2*time.Minute, func() { log.Fatal("the records were not acknowledged in time") })
	var clients sync.WaitGroup
	for range 3 {
		clients.Go(send)
	}
	clients.Wait()
}

func send() {
	client, err := kgo.NewClient(kgo.SeedBrokers(os.Args[1]))
	if err != nil {
		log.Fatal(err)
	}
	records := make([]*kgo.Record, 8000)
	for i := range records {
		value := make([]byte, 10_000)
		rand.Read(value)
		records[i] = &kgo.Record{Topic: os.Args[2], Key: value[:8], Value: value}
	}
	if err := client.ProduceSync(context.Background(), records...).FirstErr(); err != nil {
		log.Fatal(err)
	}
}
