import { createHash, createHmac, pbkdf2Sync } from 'node:crypto';
import kafkajs from 'kafkajs';
import { beforeAll, describe, expect, it } from 'vitest';
import {
  saslAuthenticateApi,
  saslHandshakeApi,
} from '../../../../proto/kafka/messages/connection.ts';
import { saslMechanisms } from '../../../../proto/model/access/users.ts';
import type { KafkaTestClient } from '../../../support/kafka-client.ts';
import {
  isServed,
  type LoginNode,
  password,
  signInPlain,
  startLoginNode,
  startSasl,
} from '../../security/login/login-node.ts';

let node: LoginNode;

beforeAll(async () => {
  node = await startLoginNode({ 'sasl-session-ms': '600000' });
  for (const user of ['anna', 'a=,b']) await node.root.admin.users.set(user, { password });
  return () => node.stop();
});

/** Starts SCRAM, and computes a final message whose proof is valid for the text that `alter` returns. */
async function startScram(
  kafka: KafkaTestClient,
  user: string,
  { secret = password, alter = (text: string) => text } = {},
) {
  const first = `n=${user},r=mine`;
  const challenge = String((await startSasl(kafka, 'SCRAM-SHA-256', `n,,${first}`)).authBytes);
  const [nonce, salt = '', iterations] = challenge.split(',').map((field) => field.slice(2));
  const salted = pbkdf2Sync(secret, Buffer.from(salt, 'base64'), Number(iterations), 32, 'sha256');
  const key = createHmac('sha256', salted).update('Client Key').digest();
  const signed = alter(`c=biws,r=${nonce}`);
  const signature = createHmac('sha256', createHash('sha256').update(key).digest())
    .update(`${first},${challenge},${signed}`)
    .digest();
  const proof = Buffer.from(key.map((byte, index) => byte ^ signature.readUInt8(index)));
  return { salt, iterations, authBytes: Buffer.from(`${signed},p=${proof.toString('base64')}`) };
}

describe('SASL', () => {
  it.each(['plain', 'scram-sha-256', 'scram-sha-512'] as const)(
    'signs kafkajs in with %s',
    async (mechanism) => {
      for (const username of ['root', 'a=,b']) {
        const sasl = { mechanism, username, password } as kafkajs.SASLOptions;
        const admin = new kafkajs.Kafka({
          brokers: [node.address],
          sasl,
          logLevel: kafkajs.logLevel.NOTHING,
        }).admin();
        await admin.connect();
        expect(await admin.listTopics()).toContain('orders');
        await admin.disconnect();
      }
    },
  );

  it('takes bare frames after version 0 of the handshake', async () => {
    using kafka = await node.connectKafka();
    await kafka.send(saslHandshakeApi, 0, { mechanism: 'PLAIN' });
    const message = Buffer.from(`\0anna\0${password}`);
    kafka.socket.write([Buffer.from([0, 0, 0, message.length]), message], () => undefined);
    expect(await kafka.nextFrame()).toHaveLength(0);
    expect(await isServed(kafka)).toBe(true);
  });

  it('closes a connection that sends a request in the middle of signing in', async () => {
    using kafka = await node.connectKafka();
    await startScram(kafka, 'anna');
    expect(await isServed(kafka)).toBe(false);
  });

  it('lists the mechanisms when asked for another', async () => {
    using kafka = await node.connectKafka();
    expect(await kafka.send(saslHandshakeApi, 1, { mechanism: 'GSSAPI' })).toEqual({
      errorCode: 33,
      mechanisms: saslMechanisms,
    });
    await kafka.closed;
  });

  it.each([
    ['PLAIN', ''],
    ['PLAIN', '\0anna\0wrong'],
    ['PLAIN', `root\0anna\0${password}`],
    ['SCRAM-SHA-256', 'n,,n=a=b,r=x'],
    ['SCRAM-SHA-256', 'p=tls-unique,,n=anna,r=x'],
    ['SCRAM-SHA-512', 'n,,m=x,n=anna,r=x'],
    ['OAUTHBEARER', 'n,,\u0001auth=Bearer unknown\u0001\u0001'],
  ])('refuses the %s message %j and closes the connection', async (mechanism, message) => {
    using kafka = await node.connectKafka();
    expect((await startSasl(kafka, mechanism, message)).errorCode).toBe(58);
    await kafka.closed;
  });

  it('renews a session for the same principal only', async () => {
    using kafka = await node.connectKafka();
    expect((await signInPlain(kafka, 'anna')).sessionLifetimeMs).toBeGreaterThan(0);
    expect((await signInPlain(kafka, 'anna')).errorCode).toBe(0);
    expect((await signInPlain(kafka, 'root')).errorCode).toBe(58);
    await kafka.closed;
  });
});

describe('SCRAM', () => {
  it.each([
    ['refuses another nonce', 'r=mine', 'r=else', 58],
    ['refuses another channel binding', 'biws', 'eSws', 58],
    ["accepts old librdkafka's repeated nonce", 'r=mine', 'r=minemine', 0],
  ])('%s', async (_title, from, to, errorCode) => {
    using kafka = await node.connectKafka();
    const final = await startScram(kafka, 'anna', { alter: (text) => text.replace(from, to) });
    expect(await kafka.send(saslAuthenticateApi, 2, final)).toMatchObject({ errorCode });
  });

  it('refuses a replayed exchange', async () => {
    using victim = await node.connectKafka();
    using attacker = await node.connectKafka();
    const recorded = await startScram(victim, 'anna');
    expect((await victim.send(saslAuthenticateApi, 2, recorded)).errorCode).toBe(0);
    await startScram(attacker, 'anna');
    expect((await attacker.send(saslAuthenticateApi, 2, recorded)).errorCode).toBe(58);
  });

  it('treats an unknown user like a wrong password', async () => {
    const attempt = async (user: string) => {
      using kafka = await node.connectKafka();
      const { salt, iterations, authBytes } = await startScram(kafka, user, { secret: 'wrong' });
      return {
        salt,
        seen: [salt.length, iterations, await kafka.send(saslAuthenticateApi, 2, { authBytes })],
      };
    };
    const [known, unknown, again] = await Promise.all(['anna', 'nobody', 'nobody'].map(attempt));
    expect(unknown?.seen).toEqual(known?.seen);
    expect(again).toEqual(unknown);
  });
});
