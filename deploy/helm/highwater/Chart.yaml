apiVersion: v2
name: highwater
description: A partitioned, replicated log broker that speaks gRPC and Kafka's protocol.
type: application
version: 0.1.0
appVersion: 0.1.0
keywords: [kafka, log, queue, streaming]
