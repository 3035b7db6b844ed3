/** The calls between brokers about share partitions. */
import * as wire from '../../proto/generated/highwater/queue/v1/records.ts';

/** Served by the queue's coordinator. */
export const shareStoreMethods = {
  open: { number: 20, request: wire.OpenShareRequest, response: wire.ShareHeadValue },
  read: { number: 21, request: wire.ReadShareRequest, response: wire.ReadShareResponse },
  write: { number: 22, request: wire.WriteShareRequest, response: wire.ShareChanged },
  replace: { number: 23, request: wire.ReplaceShareRequest, response: wire.ShareChanged },
  list: { number: 24, request: wire.ListSharesRequest, response: wire.ListSharesResponse },
};

/** Served by the partition's leader. Both create the share partition if it has no state. */
export const shareLeaderMethods = {
  describe: {
    number: 25,
    request: wire.DescribeShareRequest,
    response: wire.DescribeShareResponse,
  },
  reset: { number: 26, request: wire.ResetShareRequest, response: wire.ShareChanged },
};

/** Long enough for a failover. */
export const queueCallTimeoutMs = 5_000;
