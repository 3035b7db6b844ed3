export { SteadyWriter } from '../../broker/testing/steady-writer.ts';
