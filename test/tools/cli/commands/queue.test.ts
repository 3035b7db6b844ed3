import { describe, expect, it } from 'vitest';
import {
  queueCancelCommand,
  queueJobsCommand,
  queueRetryCommand,
} from '../../../../tools/cli/commands/jobs.ts';
import { produceCommand } from '../../../../tools/cli/commands/produce.ts';
import {
  queueAlterCommand,
  queueCreateCommand,
  queueDeleteCommand,
  queueDescribeCommand,
  queueListCommand,
  queuePauseCommand,
  queueRedriveCommand,
  queueResetCommand,
  queueResumeCommand,
} from '../../../../tools/cli/commands/queue.ts';
import { scheduleListCommand } from '../../../../tools/cli/commands/schedule.ts';
import type { Command } from '../../../../tools/lib/command-line/command.ts';
import { startQueue } from '../../../client/queue/queue-cluster.ts';
import { runSimulated } from '../../../client/support/run-command.ts';

async function setUp() {
  const q = await startQueue();
  const cli = async (command: Command, line = '', input = '') => {
    const { out, err } = await runSimulated(q, command, line, input);
    return out + err;
  };
  return { q, cli };
}

describe('highwater queue', () => {
  it('creates, alters and deletes a queue', async () => {
    const { cli } = await setUp();
    expect(await cli(queueCreateCommand, 'sms')).toContain('--topic is required');
    expect(await cli(queueCreateCommand, 'sms --topic jobs --order key --lock 1m')).toContain(
      'Created',
    );
    expect(await cli(queueCreateCommand, 'sms --topic jobs --if-not-exists')).toBe(
      'Queue "sms" is ready.\n',
    );
    expect(await cli(queueAlterCommand, 'sms')).toContain('nothing to change');
    await cli(queueAlterCommand, 'sms --attempts 9 --reset queue.order');
    expect(JSON.parse(await cli(queueDescribeCommand, 'sms --settings --json'))).toMatchObject({
      attempts: 9,
      order: 'none',
      lockMs: 60_000,
      backoffMs: 1_000,
      delays: true,
    });
    expect(await cli(queueRedriveCommand, 'sms')).toContain('has no dead-letter topic');
    await cli(queueDeleteCommand, 'sms --yes');
    expect(await cli(queueListCommand)).not.toContain('sms');
  });

  it('pauses a queue, limits its rate, and lists, retries and cancels jobs', async () => {
    const { cli } = await setUp();
    await cli(queuePauseCommand, 'mail');
    expect(await cli(queueAlterCommand, 'mail --rate 5')).toContain('such as 50/s');
    await cli(queueAlterCommand, 'mail --rate 5/m');
    expect(await cli(queueDescribeCommand, 'mail --settings')).toMatch(
      /is paused.*rate +5\/60000ms/s,
    );
    await cli(queueResumeCommand, 'mail');
    await cli(queueAlterCommand, 'mail --rate none');
    expect(await cli(queueDescribeCommand, 'mail --settings')).toMatch(/paused +false.*rate +-/s);
    await cli(produceCommand, 'jobs --delay 1h', 'a\u001bb\nc\n');
    expect(await cli(queueJobsCommand, 'mail --state delayed --limit 1')).toMatch(
      /jobs\/0@0 +0 +\S+Z +- +a b\n.*--from jobs\/0@1/,
    );
    expect(await cli(queueRetryCommand, 'mail jobs/0@0')).toContain('is ready.');
    expect(await cli(queueCancelCommand, 'mail jobs/0@1')).toContain('Cancelled');
    expect(await cli(queueJobsCommand, 'mail --state delayed --json')).toBe('');
    expect(await cli(queueJobsCommand, 'mail --state waiting')).toMatch(
      /jobs\/0@0 +0 +\S+Z +- +a b\n$/,
    );
  });

  it('lists the schedules that feed it', { tags: 'slow' }, async () => {
    const { q, cli } = await setUp();
    await q.run(q.client.schedule('annual', { cron: '@yearly', topic: 'jobs', value: 'x' }));
    expect(await cli(scheduleListCommand)).toMatch(
      /annual +@yearly +UTC +jobs +- +\d+-01-01T00:00:00.000Z +1\n/,
    );
    expect(JSON.parse(await cli(scheduleListCommand, '--json'))).toMatchObject({
      name: 'annual',
      instances: 1,
    });
  });

  it('counts, redrives and discards jobs', async () => {
    const { q, cli } = await setUp();
    await cli(produceCommand, 'jobs --delay 1h', 'later\n');
    await q.send('a', 'b', 'c');
    const { job, leave } = await q.take();
    expect(await cli(queueListCommand)).toMatch(/mail +jobs +1 +2 +1 +1 +0 +\d+/);
    expect(await cli(queueDescribeCommand, 'mail --workers')).toContain('jobs/0');
    await q.run(job.reject());
    await leave();
    await q.until(async () => (await q.read('dead')).length === 1);
    expect(await cli(queueRedriveCommand, 'mail')).toBe(
      'Sent 1 dead letter back to queue "mail".\n',
    );
    await cli(queueResetCommand, 'mail jobs --to latest');
    expect(JSON.parse(await cli(queueDescribeCommand, 'mail --json'))).toMatchObject({
      ready: 0,
      delayed: 0,
    });
  });
});
