apiVersion: v2
name: highwater
description: A partitioned, replicated log broker that speaks gRPC and Kafka's protocol.
type: application
version: 0.2.0
appVersion: 0.2.0
keywords: [kafka, log, queue, streaming]
