package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// share drains the topic with a new share group. It is timed from when every member has its
// assignment until the last acknowledgement is confirmed. A redelivered record counts once.
func share(ctx context.Context) result {
	admin, group := connect(), fmt.Sprintf("%s-%d", *topic, time.Now().UnixMilli())
	retry(func() error { return startAtEarliest(ctx, admin, group) })
	var remaining atomic.Int64
	delivered := map[int32][]atomic.Bool{}
	for partition, end := range endOffsets(ctx, admin) {
		delivered[partition] = make([]atomic.Bool, end.Offset)
		remaining.Add(end.Offset)
	}
	members := make([]*kgo.Client, *clients)
	for index := range members {
		members[index] = connect(kgo.ShareGroup(group), kgo.ConsumeTopics(*topic),
			// Acknowledgements queue behind a waiting fetch, by default for seconds.
			kgo.FetchMaxWait(20*time.Millisecond),
			kgo.ShareAckCallback(func(_ *kgo.Client, acks kgo.ShareAckResults) { check(acks.Error()) }))
	}
	retry(func() error { return checkAssigned(ctx, admin, group) })
	if name, value, _ := strings.Cut(*config, "="); name != "" {
		retry(func() error { return configureState(ctx, admin, name, value) })
	}

	meter := startMeter()
	draining, finish := context.WithCancel(ctx)
	defer finish()
	inParallel(members, func(member *kgo.Client) {
		for draining.Err() == nil {
			fetches := member.PollFetches(draining)
			if err := fetches.Err(); !errors.Is(err, context.Canceled) {
				check(err)
			}
			for record := range fetches.RecordsAll() {
				if delivered[record.Partition][record.Offset].Swap(true) {
					continue
				}
				if len(record.Value) > 0 {
					meter.count(record.Value)
				}
				if remaining.Add(-1) == 0 {
					finish()
				}
			}
			member.MarkAcks(kgo.AckAccept)
		}
		check(member.FlushAcks(ctx))
	})
	defer inParallel(members, (*kgo.Client).Close)
	return meter.result()
}

func startAtEarliest(ctx context.Context, admin *kgo.Client, group string) error {
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
		},
	}}
	response, err := request.RequestWith(ctx, admin)
	if err != nil {
		return err
	}
	// Brokers apply the setting asynchronously, and one that has not would start at the end.
	time.Sleep(500 * time.Millisecond)
	return kerr.ErrorForCode(response.Resources[0].ErrorCode)
}

// configureState changes a setting of the topic in which Kafka keeps the state of share groups.
func configureState(ctx context.Context, admin *kgo.Client, name, value string) error {
	change := []kadm.AlterConfig{{Name: name, Value: &value}}
	results, err := kadm.NewClient(admin).AlterTopicConfigs(ctx, change, "__share_group_state")
	if err != nil {
		return err
	}
	return results[0].Err
}

// checkAssigned fails until every member has joined and received the group's current assignment.
func checkAssigned(ctx context.Context, admin *kgo.Client, group string) error {
	request := kmsg.NewPtrShareGroupDescribeRequest()
	request.GroupIDs = []string{group}
	response, err := request.RequestWith(ctx, admin)
	if err != nil {
		return err
	}
	described, assigned := response.Groups[0], 0
	for _, member := range described.Members {
		if member.MemberEpoch == described.GroupEpoch && len(member.Assignment.TopicPartitions) > 0 {
			assigned++
		}
	}
	if assigned < *clients {
		return errors.Join(kerr.ErrorForCode(described.ErrorCode),
			fmt.Errorf("%d of %d members have their assignment", assigned, *clients))
	}
	return nil
}

func inParallel(clients []*kgo.Client, run func(*kgo.Client)) {
	var running sync.WaitGroup
	for _, client := range clients {
		running.Go(func() { run(client) })
	}
	running.Wait()
}
