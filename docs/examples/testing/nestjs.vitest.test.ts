import 'reflect-metadata';
import { Controller, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { EventPattern, type MicroserviceOptions, Payload, Transport } from '@nestjs/microservices';
import { startCluster } from 'highwater-testing';
import { expect, test } from 'vitest';

const billed: string[] = [];

@Controller()
class BillingController {
  @EventPattern('orders')
  bill(@Payload() order: { item: string }): void {
    billed.push(order.item);
  }
}

@Module({ controllers: [BillingController] })
class BillingModule {}

test('the microservice bills an order', async () => {
  await using cluster = await startCluster({
    nodes: 1,
    topics: [{ name: 'orders', records: [JSON.stringify({ item: 'book' })] }],
  });
  const app = await NestFactory.createMicroservice<MicroserviceOptions>(BillingModule, {
    transport: Transport.KAFKA,
    logger: false,
    options: {
      client: { brokers: cluster.brokers },
      consumer: { groupId: 'billing', maxWaitTimeInMs: 100 },
      subscribe: { fromBeginning: true },
    },
  });
  await app.listen();

  // NestJS adds "-server" to the name of the group.
  await cluster.waitForGroup('billing-server');
  await app.close();
  expect(billed).toEqual(['book']);
});
