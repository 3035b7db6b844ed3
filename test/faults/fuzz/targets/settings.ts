import assert from 'node:assert/strict';
import { parseNodeConfig } from '../../../../broker/config/node-settings.ts';
import {
  effectiveSemiSyncReplicas,
  readTopicSettings,
  validateTopicSetting,
} from '../../../../proto/model/settings/topic-settings.ts';
import { parseQuantity } from '../../../../proto/model/settings/units.ts';
import { parsePosition } from '../../../../tools/lib/command-line/arguments.ts';
import { parseProfiles } from '../../../../tools/lib/command-line/profiles.ts';
import type { FuzzTarget } from '../runner.ts';

/** Node and topic settings. Input: one tab-separated name and value per line. */
export const settingsTarget: FuzzTarget = {
  name: 'settings',
  async seeds() {
    return [
      'node-id\t1\nroles\tbroker,controller\ndata\t/tmp/x\nlisten\t127.0.0.1:9092',
      'quorum\t1@127.0.0.1:9093,2@127.0.0.1:9193\nrack\ta\npeer-listen\t[::1]:0',
      'retention.ms\t-1\nmin.insync.replicas\t2\nflush\tos\nsemi.sync.replicas\tmajority',
      'segment.bytes\t9007199254740993\nunclean.recovery\tlongest\n__proto__\tx\n\t',
    ].map((text) => Buffer.from(text));
  },
  check(input) {
    const given = parseLines(input);
    const read = parseNodeConfig(given);
    assert.ok(
      'config' in read || read.errors.length > 0,
      'the config was rejected without an error',
    );
    const topic = readTopicSettings(given);
    const numbers = Object.values(topic).filter((value) => typeof value === 'number');
    assert.ok(
      numbers.every((value) => Number.isSafeInteger(value) || (value > 0 && value < 1)),
      'an accepted number is neither a safe integer nor a ratio',
    );
    assert.ok(
      effectiveSemiSyncReplicas(topic, 3) <= 3,
      'the semi-sync replica count exceeds the replication factor',
    );
    for (const [name, value] of given) {
      const error = validateTopicSetting(name, value);
      assert.ok(
        error === undefined || error.expected.length > 0,
        'the error does not state the expected values',
      );
    }
  },
};

function parseLines(input: Buffer): ReadonlyMap<string, string> {
  const lines = input.toString().split('\n');
  return new Map(
    lines.map((line) => {
      const tab = line.indexOf('\t');
      return [line.slice(0, Math.max(0, tab)), line.slice(tab + 1)] as const;
    }),
  );
}

/** Positions, durations, sizes and the profiles file of the command line. */
export const cliValuesTarget: FuzzTarget = {
  name: 'cli-values',
  async seeds() {
    return [
      '-1h30m',
      '1.5GiB',
      'time:2026-01-31T12:00:00Z',
      '{"current":"a","profiles":{"a":{"brokers":"a:1"}}}',
    ].map((text) => Buffer.from(text));
  },
  check(input) {
    const text = input.toString();
    const position = parsePosition(text, 1e12);
    const time = typeof position === 'object' && 'timestamp' in position ? position.timestamp : 0;
    for (const value of [time, parseQuantity(text, 'ms') ?? 0, parseQuantity(text, 'bytes') ?? 0])
      assert.ok(Number.isSafeInteger(value) && value >= 0, `accepted ${value}`);
    parseProfiles(text);
  },
};
