import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { readConfiguration } from '../../../broker/main/config.ts';
import { type CommandContext, UsageError } from '../../../client/cli/command.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';

it('a variable that is no setting is refused', () => {
  expect(() => readIn({ HIGHWATER_NODE: '3' })).toThrow(/setting node:/);
  expect(() => readIn({ HIGHWATER_PORT: '9092' })).toThrow(/setting port:/);
});

it('a node starts where an operator has exported how commands reach the cluster', () => {
  const exported = {
    HIGHWATER_BROKERS: 'b:1',
    HIGHWATER_TOKEN: 't',
    HIGHWATER_CLIENT_TLS_CA: 'ca',
  };
  expect(readIn(exported).get('tls-ca')).toBe('');
});

it('a node starts beside a Kubernetes service of its name, which every container is told of', () => {
  const settings = readIn({
    HIGHWATER_NODE_ID: '3',
    HIGHWATER_SERVICE_HOST: '10.96.0.7',
    HIGHWATER_SERVICE_PORT: '9092',
    HIGHWATER_SERVICE_PORT_CLIENTS: '9092',
    HIGHWATER_PORT: 'tcp://10.96.0.7:9092',
    HIGHWATER_PORT_9092_TCP: 'tcp://10.96.0.7:9092',
    HIGHWATER_PORT_9092_TCP_PROTO: 'tcp',
    HIGHWATER_PORT_9092_TCP_PORT: '9092',
    HIGHWATER_PORT_9092_TCP_ADDR: '10.96.0.7',
    HIGHWATER_PEERS_SERVICE_HOST: '10.96.0.8',
  });
  expect(settings.get('node-id')).toBe('3');
});

it('a broker that listens on every address says where it is found', () => {
  const everywhere = { HIGHWATER_LISTEN: '0.0.0.0:9092', HIGHWATER_PEER_LISTEN: '[::]:9093' };
  expect(() => readIn(everywhere)).toThrow(/advertised-listen: .*\n.*advertised-peer-listen: /);
  const told = {
    HIGHWATER_ADVERTISED_LISTEN: 'a:9092',
    HIGHWATER_ADVERTISED_PEER_LISTEN: 'a:9093',
  };
  expect(readIn({ ...everywhere, ...told }).get('listen')).toBe('0.0.0.0:9092');
  const nowhere = { ...everywhere, ...told, HIGHWATER_ADVERTISED_LISTEN: '0.0.0.0:9092' };
  expect(() => readIn(nowhere)).toThrow(/advertised-listen: /);
  expect(readIn({ ...everywhere, HIGHWATER_ROLES: 'controller' }).get('roles')).toBe('controller');
});

it('a file is weaker than a variable, and that than a flag', async () => {
  const config = await fileWith('{ "node-id": 2, "rack": "file", "data": "file" }');
  const environment = {
    HIGHWATER_CONFIG: 'other.json',
    HIGHWATER_RACK: 'variable',
    HIGHWATER_DATA: 'variable',
  };
  const settings = readIn(environment, { config, data: 'flag' });
  expect(['node-id', 'rack', 'data'].map((name) => settings.get(name))).toEqual([
    '2',
    'variable',
    'flag',
  ]);
});

it('a file may begin with the byte order mark that some editors write', async () => {
  const config = await fileWith('\uFEFF{ "node-id": 2 }');
  expect(readIn({ HIGHWATER_CONFIG: config }).get('node-id')).toBe('2');
});

it.each([
  ['{ "node-id": 2, }', /cannot read the configuration .*highwater\.json/],
  ['[]', /must be one JSON object/],
  ['{ "quorum": ["1@a:9093"] }', /setting quorum in .*: expected a text/],
  ['{ "nodeId": 2, "session-ms": 0.5 }', /setting nodeId: .*\n.*setting session-ms: /],
])('a file of %s stops the start', async (text, why) => {
  const config = await fileWith(text);
  expect(() => readIn({}, { config })).toThrow(why);
});

it('a file that is named and is not there stops the start', () => {
  expect(() => readIn({}, { config: 'nowhere.json' })).toThrow(UsageError);
});

async function fileWith(text: string): Promise<string> {
  const { root, dispose } = await scratch();
  onTestFinished(dispose);
  const path = join(root, 'highwater.json');
  writeFileSync(path, text);
  return path;
}

function readIn(
  environment: CommandContext['environment'],
  flags: Readonly<Record<string, string>> = {},
): ReturnType<typeof readConfiguration> {
  return readConfiguration({
    environment,
    option: (name) => flags[name],
  } as Pick<CommandContext, 'environment' | 'option'> as CommandContext);
}
