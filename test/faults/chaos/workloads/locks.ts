/** Processes that compete for a lock. Holders are frozen past their TTL, or killed and replaced. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { prepareContention, readGuardedLog } from '../../../support/locks/contender.ts';
import { checkLockHistory, type LockEvent } from '../../../support/locks/lock-history.ts';
import { bundleClient, type RunningWorkload, type WorkloadContext } from './optional-workload.ts';

const contenderCount = 3;
const pauseMs = 2_000;

export interface LockWorkload extends RunningWorkload {
  /** How often something has happened so far. */
  count(kind: LockEvent['kind'] | 'SIGSTOP' | 'SIGKILL'): number;
}

export async function startLockWorkload(
  context: Omit<WorkloadContext, 'log'>,
): Promise<LockWorkload> {
  const { cluster, client, random } = context;
  await prepareContention(client, 3);
  const programFor = await bundleClient(context, 'lock-contender.ts');
  const events: LockEvent[] = [];
  const signals: { readonly kind: 'SIGSTOP' | 'SIGKILL' }[] = [];
  const violations: string[] = [];
  const children = new Set<ChildProcess>();
  let isFinishing = false;

  const disturb = (holder: ChildProcess): void => {
    const kind = signals.length % 3 === 1 ? 'SIGKILL' : 'SIGSTOP';
    signals.push({ kind });
    holder.kill(kind);
    if (kind === 'SIGSTOP') setTimeout(() => holder.kill('SIGCONT'), pauseMs);
  };
  const startContender = (program: string): void => {
    const child = fork(program, [...cluster.brokers], { serialization: 'advanced', execArgv: [] });
    children.add(child);
    child.on('message', (event: LockEvent) => {
      events.push(event);
      if (event.kind === 'held' && random.below(60) === 0) disturb(child);
    });
    child.once('exit', (code) => {
      children.delete(child);
      if (code !== null) violations.push(`a contender exited with code ${code}`);
      else if (!isFinishing) startContender(program);
    });
  };
  for (let started = 0; started < contenderCount; started++) startContender(programFor(started));

  const count: LockWorkload['count'] = (wanted) =>
    [...events, ...signals].filter(({ kind }) => kind === wanted).length;
  return {
    count,
    async finish() {
      isFinishing = true;
      for (const child of children) child.kill('SIGKILL');
      await Promise.all(Array.from(children, (child) => once(child, 'close')));
      violations.push(...checkLockHistory(events, await readGuardedLog(client)));
      if (count('written') === 0 || count('refused') === 0)
        violations.push('inconclusive run: it needs both accepted and refused writes');
      const kinds = [
        'granted',
        'expired',
        'fenced',
        'written',
        'refused',
        'SIGSTOP',
        'SIGKILL',
      ] as const;
      return { summary: kinds.map((kind) => `${count(kind)} ${kind}`).join(', '), violations };
    },
  };
}
