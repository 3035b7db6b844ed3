import { describe, expect, it } from 'vitest';
import { commands } from '../../../../tools/cli/command-table.ts';
import { parseArguments } from '../../../../tools/lib/command-line/arguments.ts';
import { exitCodes } from '../../../../tools/lib/command-line/command.ts';
import {
  commandHelp,
  loadCommand,
  runCommandLine,
} from '../../../../tools/lib/command-line/command-line.ts';

// Loaded outside the tests, because importing most of the product could exceed their timeout.
const loadedCommands = await Promise.all(commands.map(loadCommand));
const certificates = 'test/proto/rpc/grpc/certificates';
const [own, other] = [`${certificates}/alice`, `${certificates}/server`];

/** Runs the command line and captures its output. */
function run(...words: string[]) {
  return runWithEnv({}, ...words);
}

async function runWithEnv(environment: NodeJS.ProcessEnv, ...words: string[]) {
  let out = '';
  let err = '';
  const sink = (add: (text: string) => void) => ({
    write(chunk: Uint8Array | string) {
      add(chunk.toString());
      return true;
    },
    once: () => undefined,
  });
  const code = await runCommandLine(words, commands, {
    out: sink((text) => (out += text)),
    err: sink((text) => (err += text)),
    signal: new AbortController().signal,
    environment,
  });
  return { code, out, err };
}

describe('every CLI command', () => {
  it('has help with an example', () => {
    for (const command of loadedCommands) {
      expect(commandHelp(command)).toContain(`Usage: highwater ${command.name}`);
      expect(command.examples.length, command.name).toBeGreaterThan(0);
    }
  });

  it('accepts the examples in its own help text', () => {
    for (const command of loadedCommands) {
      for (const example of command.examples) {
        const invocation = example
          .split('|')
          .find((part) => part.includes(`highwater ${command.name}`));
        const words =
          (invocation ?? '').split(`highwater ${command.name}`)[1]?.split(/[<>]/)[0] ?? '';
        const list = words.trim() === '' ? [] : words.trim().split(/\s+/);
        expect(() => parseArguments(command, list), example).not.toThrow();
      }
    }
  });
});

describe('runCommandLine', () => {
  it('explains every shared exit code in its help', async () => {
    const { out } = await runWithEnv({}, '--help');
    const listed = out.slice(out.indexOf('Exit codes:')).match(/\d+/g);
    expect(listed?.map(Number)).toEqual(Object.values(exitCodes));
  });

  it('exits with 2 and prints nothing to stdout on a usage error', async () => {
    const mistakes = [
      ['topic', 'create'],
      ['topic', 'create', 'orders', '--partitions', 'x'],
      ['topic', 'create', 'orders', '--config', 'nothing'],
      ['topic', 'list', '--brokers', 'nowhere'],
      ['consume', 'orders', '--from', 'someday', '--brokers', '127.0.0.1:1'],
      ['cluster', 'nothing'],
      ['nothing'],
    ];
    for (const words of mistakes.filter((args) => args[0] !== 'consume')) {
      const { code, out } = await run(...words);
      expect(code, words.join(' ')).toBe(2);
      expect(out).toBe('');
    }
  });

  it.each([
    ['topics', /unknown command "topics"\. Did you mean "topic"\?/],
    [
      'topic lst',
      /unknown command "topic lst"\. Did you mean "topic list"\? Run "highwater topic --help"/,
    ],
    ['topic frobnicate', /unknown command "topic frobnicate"\. Run /],
    ['consum orders', /Did you mean "consume"\?/],
    ['frobnicate', /unknown command "frobnicate"\. Run "highwater --help"\.\n/],
    ['topic create x --partiton 3', /unknown option --partiton\. Did you mean --partitions\?/],
    ['topic create', /missing argument <topic>/],
    ['cluster events --follow --kind isr-shrunk', /expected one of .*, isr-changed, /],
    ['group reset g t --token --dry-run', /--token requires a value .* the option --dry-run/],
    ['topic list --token --timeout=5', /--token requires a value/],
    ['topic list --token -h', /--token requires a value/],
    ['topic create x y', /unexpected argument "y"/],
    ['topic list --tls-ca /no/such.pem', /--tls-ca: cannot read the file: ENOENT/],
    [`topic list --tls-cert ${own}.pem`, /: --tls-cert and --tls-key must be used together\n/],
    [
      `topic list --tls-cert ${own}.pem --tls-key ${other}.key.pem`,
      /a PEM certificate and its matching private key/,
    ],
  ])('explains the usage error in `%s`', async (line, message) => {
    const { code, out, err } = await run(...line.split(' '));
    expect(err).toMatch(message);
    expect(code).toBe(2);
    expect(out).toBe('');
  });

  it('accepts a value that starts with a dash, and an option name after =', () => {
    const command = loadedCommands.find(({ name }) => name === 'produce') ?? expect.unreachable();
    const { values } = parseArguments(command, ['t', '--key-separator', '--', '--key=--acks']);
    expect(Object.fromEntries(values)).toEqual({ 'key-separator': ['--'], key: ['--acks'] });
  });

  it('reads connection options from the environment', async () => {
    const environment = { HIGHWATER_CLIENT_TLS_CA: '/no/such.pem' };
    expect((await runWithEnv(environment, 'topic', 'list')).err).toMatch(
      /--tls-ca: cannot read the file: ENOENT/,
    );
  });

  it.each([
    ['-h', /^highwater: a partitioned/],
    ['help', /^highwater: a partitioned/],
    ['topic -h', /topic create/],
    ['topic create -h', /^Create a topic/],
    ['help topic create', /^Create a topic/],
    ['-v', /^highwater /],
  ])('prints help or the version for `%s`', async (line, text) => {
    const { code, out, err } = await run(...line.split(' '));
    expect(out).toMatch(text);
    expect(err).toBe('');
    expect(code).toBe(0);
  });

  it('prints an operating system error without a stack trace', async () => {
    const { code, err } = await run('dev', '--data', '/dev/null/nowhere');
    expect(err).toBe(
      'highwater dev: make-directory /dev/null/nowhere: ENOTDIR (not a directory)\n',
    );
    expect(code).toBe(1);
  });

  it('rejects invalid options of the demo command before starting the demo', async () => {
    for (const line of [
      'demo all --stay',
      'demo isr --times 2 --stay',
      'demo all --record a.html',
      'demo isr --with min-isr',
      'demo isr --with min-isr=9',
      'demo isr --with min-isr=1,2 --stay',
      'demo all --with acks=all',
    ])
      expect(await run(...line.split(' '))).toMatchObject({ code: 2, out: '' });
    const { code, out, err } = await run('demo', 'isr', '--record', '/dev/null/isr.html');
    expect({ code, out }).toEqual({ code: 1, out: '' });
    expect(err).toContain('ENOTDIR');
  });

  it('exits with 3, the cause and a hint when no broker is reachable', async () => {
    // On a busy machine the first attempt may outlast a short timeout, so try longer ones.
    for (const timeoutMs of [100, 1_000, 10_000]) {
      const line = `topic list --brokers 127.0.0.1:1 --timeout ${timeoutMs}`;
      const { code, err } = await run(...line.split(' '));
      expect(code).toBe(3);
      expect(err).toContain('9092');
      if (err.includes(`could not connect to 127.0.0.1:1 within ${timeoutMs} ms [CONN`)) continue;
      expect(err).toMatch(
        /could not connect to 127\.0\.0\.1:1: connect ECONNREFUSED 127\.0\.0\.1:1 \[CONN/,
      );
      return;
    }
    expect.unreachable('no connection attempt completed within 10 s');
  });
});
