/** `highwater cluster events`: what happened and why, by the flight recorder. */
import { eventKinds } from '../../../proto/model/events.ts';
import { choiceOption, clusterOptions, integerOption, withClient } from '../cluster-option.ts';
import { type Command, exitCodes } from '../command.ts';

export const clusterEventsCommand: Command = {
  options: [
    { name: 'follow', description: 'Go on with what happens.' },
    { name: 'from', value: 'SEQUENCE', description: 'Begin at this sequence number.' },
    { name: 'kind', value: 'KIND', description: 'Only these, such as leader-elected.' },
    { name: 'subject', value: 'SUBJECT', description: 'Only about this, such as orders/3.' },
    ...clusterOptions,
  ],
  examples: ['highwater cluster events', 'highwater cluster events --follow --kind isr-changed'],
  run: (input) => {
    const kind = choiceOption(input, 'kind', eventKinds);
    return withClient(input, async (client) => {
      const { output } = input;
      const subject = input.option('subject');
      const events = client.admin.events({
        follow: input.has('follow'),
        fromSequence: integerOption(input, 'from', 0) ?? 0,
        signal: input.signal,
        ...(kind === undefined ? {} : { kind }),
        ...(subject === undefined ? {} : { subject }),
      });
      for await (const { evidence, wallMs, ...event } of events) {
        const time = new Date(wallMs).toISOString();
        if (output.isJson) output.value({ time, ...event, evidence: Object.entries(evidence) });
        else output.print(`${time}  ${event.kind}  ${event.subject}: ${event.reason}`);
      }
      return exitCodes.ok;
    });
  },
};
