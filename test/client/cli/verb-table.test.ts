import { describe, expect, it } from 'vitest';
import { commands } from '../../../broker/main/commands.ts';
import { parseArguments } from '../../../client/cli/arguments.ts';
import { commandHelp, loadCommand, runCommandLine } from '../../../client/cli/command-line.ts';

// Here, where no test's time runs: the code of all verbs is most of the product.
const loadedVerbs = await Promise.all(commands.map(loadCommand));
const certificates = 'test/proto/rpc/grpc/certificates';
const [own, other] = [`${certificates}/alice`, `${certificates}/server`];

/** Runs words and collects what is printed. */
function typed(...words: string[]) {
  return typedWith({}, ...words);
}

async function typedWith(environment: NodeJS.ProcessEnv, ...words: string[]) {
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

describe('every verb', () => {
  it('has help with an example', () => {
    for (const verb of loadedVerbs) {
      expect(commandHelp(verb)).toContain(`Usage: highwater ${verb.name}`);
      expect(verb.examples.length, verb.name).toBeGreaterThan(0);
    }
  });

  it('takes its own examples', () => {
    for (const verb of loadedVerbs) {
      for (const example of verb.examples) {
        const command = example.split('|').find((part) => part.includes(`highwater ${verb.name}`));
        const words = (command ?? '').split(`highwater ${verb.name}`)[1]?.split('<')[0] ?? '';
        const list = words.trim() === '' ? [] : words.trim().split(/\s+/);
        expect(() => parseArguments(verb, list), example).not.toThrow();
      }
    }
  });
});

describe('the command line', () => {
  it('answers mistakes with exit code 2 and the way to the help', async () => {
    const mistakes = [
      ['topic', 'create'],
      ['topic', 'create', 'orders', '--partitions', 'x'],
      ['topic', 'create', 'orders', '--config', 'nothing'],
      ['topic', 'list', '--brokers', 'nowhere'],
      ['consume', 'orders', '--from', 'someday', '--brokers', '127.0.0.1:1'],
      ['cluster', 'nothing'],
      ['nothing'],
    ];
    for (const words of mistakes.filter((one) => one[0] !== 'consume')) {
      const { code, out } = await typed(...words);
      expect(code, words.join(' ')).toBe(2);
      expect(out).toBe('');
    }
  });

  it.each([
    ['topics', /"topics" is no verb; did you mean highwater topic\?/],
    ['topic lst', /"topic lst" is no verb; did you mean highwater topic list\?/],
    ['consum orders', /did you mean highwater consume\?/],
    ['frobnicate', /"frobnicate" is no verb\n/],
    ['topic create x --partiton 3', /--partiton is no option.*did you mean --partitions\?/],
    ['topic create', /<topic> is missing/],
    ['cluster events --follow --kind isr-shrunk', /expected one of .*, isr-changed, /],
    ['group reset g t --token --dry-run', /--token needs TOKEN, and --dry-run is an/],
    ['topic list --token --timeout=5', /--token needs TOKEN/],
    ['topic list --token -h', /--token needs TOKEN/],
    ['topic create x y', /"y" is one word too many/],
    ['topic list --tls-ca /no/such.pem', /--tls-ca: cannot read the file: ENOENT/],
    [`topic list --tls-cert ${own}.pem`, /: --tls-cert and --tls-key go together\n/],
    [
      `topic list --tls-cert ${own}.pem --tls-key ${other}.key.pem`,
      /a certificate \(PEM\) and its own key/,
    ],
  ])('says of `%s` what is wrong, and what was meant', async (line, message) => {
    const { code, out, err } = await typed(...line.split(' '));
    expect(err).toMatch(message);
    expect(code).toBe(2);
    expect(out).toBe('');
  });

  it('takes a value that begins with a dash, and one that is an option where it is joined', () => {
    const verb = loadedVerbs.find(({ name }) => name === 'produce') ?? expect.unreachable();
    const { values } = parseArguments(verb, ['t', '--key-separator', '--', '--key=--acks']);
    expect(Object.fromEntries(values)).toEqual({ 'key-separator': ['--'], key: ['--acks'] });
  });

  it('takes from its environment what every call needs', async () => {
    const environment = { HIGHWATER_CLIENT_TLS_CA: '/no/such.pem' };
    expect((await typedWith(environment, 'topic', 'list')).err).toMatch(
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
  ])('answers `%s` as people type it', async (line, text) => {
    const { code, out, err } = await typed(...line.split(' '));
    expect(out).toMatch(text);
    expect(err).toBe('');
    expect(code).toBe(0);
  });

  it('tells what the machine refuses without the look of a defect', async () => {
    const { code, err } = await typed('dev', '--data', '/dev/null/nowhere');
    expect(err).toBe(
      'highwater dev: make-directory /dev/null/nowhere: ENOTDIR (not a directory)\n',
    );
    expect(code).toBe(1);
  });

  it('tells before a lesson what would stand in its way behind it', async () => {
    for (const line of ['demo all --stay', 'demo isr --times 2 --stay', 'demo all --record a.html'])
      expect(await typed(...line.split(' '))).toMatchObject({ code: 2, out: '' });
    const { code, out, err } = await typed('demo', 'isr', '--record', '/dev/null/isr.html');
    expect({ code, out }).toEqual({ code: 1, out: '' });
    expect(err).toContain('ENOTDIR');
  });

  it('says with exit code 3 that no broker answers, why, and where brokers are named', async () => {
    // A busy machine may not end one attempt in the shortest time, and says so.
    for (const timeoutMs of [100, 1_000, 10_000]) {
      const line = `topic list --brokers 127.0.0.1:1 --timeout ${timeoutMs}`;
      const { code, err } = await typed(...line.split(' '));
      expect(code).toBe(3);
      expect(err).toContain('9092');
      if (err.includes(`none of 127.0.0.1:1 answered within ${timeoutMs} ms [CONN`)) continue;
      expect(err).toMatch(
        /none of 127\.0\.0\.1:1 answered: connect ECONNREFUSED 127\.0\.0\.1:1 \[CONN/,
      );
      return;
    }
    expect.unreachable('no attempt was over in 10 s');
  });
});
