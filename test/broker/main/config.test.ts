import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { ConfigError, type Environment, loadConfig } from '../../../broker/main/config.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';

describe('loadConfig', () => {
  it('rejects an unknown HIGHWATER_ variable', () => {
    expect(() => load({ HIGHWATER_NODE: '3' })).toThrow(/setting node=/);
    expect(() => load({ HIGHWATER_PORT: '9092' })).toThrow(/setting port=/);
  });

  it('ignores the variables that configure the CLI client', () => {
    const exported = {
      HIGHWATER_BROKERS: 'b:1',
      HIGHWATER_TOKEN: 't',
      HIGHWATER_CLIENT_TLS_CA: 'ca',
    };
    expect(load(exported).tlsCa).toBeUndefined();
  });

  it('ignores the variables that Kubernetes injects for a service named highwater', () => {
    const settings = load({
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
    expect(settings.nodeId).toBe(3);
  });

  it('requires advertised addresses when a broker binds to a wildcard address', () => {
    const wildcard = { HIGHWATER_LISTEN: '0.0.0.0:9092', HIGHWATER_PEER_LISTEN: '[::]:9093' };
    expect(() => load(wildcard)).toThrow(/advertised-listen: .*\n.*advertised-peer-listen: /);
    const advertised = {
      HIGHWATER_ADVERTISED_LISTEN: 'a:9092',
      HIGHWATER_ADVERTISED_PEER_LISTEN: 'a:9093',
    };
    expect(load({ ...wildcard, ...advertised }).listen).toEqual({ host: '0.0.0.0', port: 9092 });
    expect(() => load({ HIGHWATER_LISTENERS: 'host@0.0.0.0:9095' })).toThrow(
      'advertised-listeners (host): ',
    );
    const nowhere = { ...wildcard, ...advertised, HIGHWATER_ADVERTISED_LISTEN: '0.0.0.0:9092' };
    expect(() => load(nowhere)).toThrow(/advertised-listen: /);
    expect(load({ ...wildcard, HIGHWATER_ROLES: 'controller' }).roles).toEqual(['controller']);
  });

  it('prefers flags over variables, and variables over the file', async () => {
    const config = await fileWith('{ "node-id": 2, "rack": "file", "data": "file" }');
    const environment = {
      HIGHWATER_CONFIG: 'other.json',
      HIGHWATER_RACK: 'variable',
      HIGHWATER_DATA: 'variable',
    };
    const settings = load(environment, { config, data: 'flag' });
    expect(settings).toMatchObject({ nodeId: 2, rack: 'variable', dataDirectory: 'flag' });
  });

  it('accepts a file that starts with a byte order mark', async () => {
    const config = await fileWith('\uFEFF{ "node-id": 2 }');
    expect(load({ HIGHWATER_CONFIG: config }).nodeId).toBe(2);
  });

  it.each([
    ['{ "node-id": 2, }', /cannot read the configuration .*highwater\.json/],
    ['{ "super-user-password": hunter2 }', /^(?!.*hunter2).*not valid JSON/],
    ['[]', /must be a JSON object/],
    ['{ "quorum": ["1@a:9093"] }', /setting quorum in .*: expected a string/],
    ['{ "nodeId": 2, "session-ms": 0.5 }', /setting nodeId=.*\n.*setting session-ms=/],
    ['{ "listen": "a:70000" }', /invalid address "a:70000"/],
    ['{ "quorum": "1@a:1,1@b:1" }', /lists the same node ID twice/],
  ])('rejects the file %s', async (text, reason) => {
    const config = await fileWith(text);
    expect(() => load({}, { config })).toThrow(reason);
  });

  it('rejects a --config file that does not exist', () => {
    expect(() => load({}, { config: 'nowhere.json' })).toThrow(ConfigError);
  });
});

async function fileWith(text: string): Promise<string> {
  const { root, dispose } = await scratch();
  onTestFinished(dispose);
  const path = join(root, 'highwater.json');
  writeFileSync(path, text);
  return path;
}

function load(
  environment: Environment,
  flags: Readonly<Record<string, string>> = {},
): ReturnType<typeof loadConfig> {
  return loadConfig({ environment, option: (name) => flags[name] });
}
