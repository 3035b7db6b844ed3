/** What a verb says while no broker answers: a client tries again in silence, and who follows would see only that nothing comes. */
import type { Client } from '../client.ts';
import type { CommandContext } from './command.ts';
import { eachSecond } from './each-second.ts';

/** Until it is disposed of, tells of the beginning and the end of each outage. */
export function outageNotes(input: CommandContext, client: Client): Disposable {
  let isTold = false;
  return eachSecond(input, () => {
    const { outage } = client;
    if (outage !== undefined && !isTold)
      input.output.note(`no broker answers: ${outage.message} [${outage.code}]; trying again`);
    if (outage === undefined && isTold) input.output.note('a broker answers again');
    isTold = outage !== undefined;
  });
}
