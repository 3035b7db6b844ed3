/**
 * The calls with which an operator checks a cluster and raises its limits. A limit needs a way out that
 * works while it is reached, so each limit that these calls meet keeps room for them
 * (rule administration-has-room).
 */

const administrativePaths =
  /^\/(highwater\.v1\.(Admin|Metadata)Service|grpc\.health\.v1\.Health)\//;

export function isAdministrative(path: string): boolean {
  return administrativePaths.test(path);
}

/**
 * Whether a call may use a reserve that it holds while it is open. Every client keeps a metadata watch
 * open, which would fill that reserve. A client whose watch is refused polls instead.
 */
export function mayHoldReserve(path: string): boolean {
  return isAdministrative(path) && path !== '/highwater.v1.MetadataService/WatchMetadata';
}
