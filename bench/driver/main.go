// The driver generates load for any Kafka-compatible broker with franz-go, and for NATS JetStream
// with nats.go. It runs one command and prints the result as a line of JSON. Any error is fatal.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"sync"
	"time"
)

const usage = `usage: driver <command> [options]

  create    Create a topic with three replicas, and wait until it accepts writes.
  produce   Write random records with acks=all.
  await     Write one record at a time from each client, and wait for its acknowledgement.
  deliver   Produce at a fixed rate, and time each record until a consumer has it.
  transact  Commit transactions of 10 records, one after another.
  consume   Read the whole topic. "records" and "sum" must equal the producer's.
  tail      Print an empty line for each new record, until the process is ended.
  share     Read and acknowledge the whole topic in a new share group.
  delete    Delete the topic.

With the prefix "nats-", create, produce, await, consume and delete use a JetStream stream per partition.

`

var (
	brokers     = flag.String("brokers", "127.0.0.1:9092", "comma-separated addresses")
	topic       = flag.String("topic", "bench", "topic name")
	partitions  = flag.Int("partitions", 6, "number of partitions of the topic")
	config      = flag.String("config", "", "create: topic settings, as name=value,name=value; share: one setting of Kafka's state topic")
	records     = flag.Int("records", 1_000_000, "produce, transact: records to write")
	seconds     = flag.Float64("seconds", 0, "produce, transact: write for this long, ignoring -records")
	rate        = flag.Float64("rate", 0, "produce: records per second, open loop (default: unlimited)")
	clients     = flag.Int("clients", 1, "await, transact, share: number of concurrent clients")
	batchBytes  = flag.Int("batch-bytes", 0, "produce: limit per batch")
	fetchBytes  = flag.Int("fetch-bytes", 0, "consume: limit per partition in a fetch")
	valueBytes  = flag.Int("value-bytes", 1024, "size of each value")
	useJSON     = flag.Bool("json", false, "write compressible JSON instead of random bytes")
	keyed       = flag.Bool("keyed", false, "give records keys, which spread them over the partitions")
	compression = flag.String("compression", "none", "none, lz4 or zstd")
	lingerMs    = flag.Int("linger-ms", 5, "how long a producer waits to fill a batch")
	useDefaults = flag.Bool("defaults", false, "leave all of franz-go's settings at their defaults")
	follow      = flag.Bool("follow", false, "consume: read new records until interrupted, then finish the topic")
	committed   = flag.Bool("committed", false, "consume: use read_committed")
	ticks       = flag.Bool("ticks", false, "also print a line for every second")
)

var commands = map[string]func(context.Context) result{
	"create":       createTopic,
	"produce":      produce,
	"await":        await,
	"deliver":      deliver,
	"nats-await":   publishAndAwait,
	"transact":     transact,
	"consume":      consume,
	"tail":         tail,
	"share":        share,
	"delete":       deleteTopic,
	"nats-create":  createStreams,
	"nats-produce": publish,
	"nats-consume": readStreams,
	"nats-delete":  deleteStreams,
}

func main() {
	flag.Usage = func() {
		fmt.Fprint(os.Stderr, usage)
		flag.PrintDefaults()
	}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		flag.Usage()
		os.Exit(2)
	}
	check(flag.CommandLine.Parse(os.Args[2:]))
	// The live heap is small, so the default would collect dozens of times a second.
	debug.SetGCPercent(400)
	report(commands[os.Args[1]](context.Background()))
}

func report(line result) {
	check(json.NewEncoder(os.Stdout).Encode(line))
}

func check(err error) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s %q: %v\n", os.Args[1], *topic, err)
		os.Exit(1)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// retry repeats an administrative step, which can fail while a cluster starts or elects leaders.
func retry(step func() error) {
	deadline := time.Now().Add(90 * time.Second)
	for err := step(); err != nil; err = step() {
		if time.Now().After(deadline) {
			check(err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// awaitEach runs concurrent clients that each write one record at a time. `connect` returns a
// client's function that writes a record of the ring and waits for its acknowledgement.
func awaitEach(ring valueRing, connect func() func(index int)) result {
	writers := make([]func(int), *clients)
	for at := range writers {
		writers[at] = connect()
	}
	var running sync.WaitGroup
	meter, start := startMeter(), time.Now()
	for first, write := range writers {
		running.Go(func() {
			for index := first; hasMore(index, time.Since(start)); index += len(writers) {
				began := time.Now()
				write(index)
				meter.acknowledge(ring.at(index), began)
			}
		})
	}
	running.Wait()
	return meter.result()
}

// hasMore reports whether a producer should write record `index`, due `elapsed` after its start.
func hasMore(index int, elapsed time.Duration) bool {
	if *seconds > 0 {
		return elapsed.Seconds() < *seconds
	}
	return index < *records
}
