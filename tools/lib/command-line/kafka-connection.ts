/** The options with which a command reaches a second cluster over Kafka's protocol. */
import type { KafkaClientOptions } from '../kafka-client/kafka-client.ts';
import { choiceOption } from './arguments.ts';
import { type CommandContext, type CommandOption, UsageError } from './command.ts';
import { type CliConnectOptions, parseBrokers, readTlsFiles } from './connection.ts';
import { readSecret } from './stdin.ts';

const mechanisms = ['SCRAM-SHA-512', 'SCRAM-SHA-256', 'PLAIN'] as const;

/** The options that go with `--NAME HOST:PORT`. */
export function kafkaOptions(name: string): CommandOption[] {
  return [
    {
      name: `${name}-user`,
      value: 'NAME',
      description: `SASL user for --${name}. Prompts unless $KAFKA_PASSWORD is set.`,
    },
    {
      name: `${name}-mechanism`,
      value: 'NAME',
      description: `SASL mechanism: ${mechanisms.join(', ')}.`,
      default: mechanisms[0],
    },
    { name: `${name}-tls`, description: `Use TLS for --${name}, and trust the system's CAs.` },
    { name: `${name}-tls-ca`, value: 'FILE', description: 'Use TLS, and trust this CA (PEM).' },
    { name: `${name}-tls-cert`, value: 'FILE', description: 'Client certificate (PEM).' },
    { name: `${name}-tls-key`, value: 'FILE', description: 'Its private key (PEM).' },
  ];
}

/** Reads `--NAME` and its `kafkaOptions`. Returns undefined if it is not set. */
export async function kafkaConnectOptions(
  context: CommandContext,
  name: string,
): Promise<KafkaClientOptions | undefined> {
  const list = context.option(name);
  if (list === undefined) {
    const stray = kafkaOptions(name).find((option) => context.has(option.name));
    if (stray !== undefined) throw new UsageError(`--${stray.name} requires --${name}`);
    return undefined;
  }
  const brokers = parseBrokers(list, `--${name}`);
  const [ca, cert, key] = ['ca', 'cert', 'key'].map((at) => context.option(`${name}-tls-${at}`));
  const files = readTlsFiles({ ca, cert, key }, `${name}-tls`);
  const tls = files ?? (context.has(`${name}-tls`) ? {} : undefined);
  const mechanism = choiceOption(context, `${name}-mechanism`, mechanisms) ?? mechanisms[0];
  const user = context.option(`${name}-user`);
  if (user === undefined) return { brokers, tls };
  const password =
    context.environment['KAFKA_PASSWORD'] ??
    (context.isInteractive ? await readSecret(context, `Password of ${user} at ${list}:`) : '');
  if (password === '')
    throw new UsageError(`set KAFKA_PASSWORD to sign in as ${JSON.stringify(user)}`);
  const allowPlaintextPassword = context.has('allow-plaintext-password');
  return { brokers, tls, login: { mechanism, user, password }, allowPlaintextPassword };
}

/** Reaches a Highwater cluster over Kafka's protocol, with the same credentials as over gRPC. */
export function overKafkaProtocol(options: CliConnectOptions): KafkaClientOptions {
  const { brokers, tls, user, password, token } = options;
  if (user !== undefined && typeof password === 'string')
    return { brokers, tls, login: { mechanism: mechanisms[0], user, password } };
  if (typeof token === 'string' && token !== '')
    return { brokers, tls, login: { mechanism: 'OAUTHBEARER', token } };
  return { brokers, tls };
}
