/**
 * Where commands connect unless they are told otherwise: to the three nodes of `highwater dev`, so
 * that they keep working while any of those is down. The first is also the default address of
 * `highwater server`, and is always tried first.
 */
export const defaultBrokers: readonly string[] = [
  '127.0.0.1:9092',
  '127.0.0.1:9095',
  '127.0.0.1:9098',
];
