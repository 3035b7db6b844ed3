apiVersion: v2
name: highwater
description: A partitioned, replicated log broker that speaks gRPC and Kafka's protocol.
type: application
version: 0.3.0-dev
appVersion: 0.3.0-dev
keywords: [kafka, log, queue, streaming]
