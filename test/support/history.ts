export { History } from '../../broker/testing/history.ts';
