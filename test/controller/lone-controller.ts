/** A metadata log that commits immediately, without Raft. */
import type { MetadataLog } from '../../controller/state/decision-queue.ts';
import { MetadataStateMachine } from '../../controller/state/metadata-state-machine.ts';
import { encodeRecords, record } from '../../proto/metadata/records.ts';
import { featureLevels } from '../../proto/model/cluster/feature-levels.ts';
import { logIndex, term } from '../../proto/model/offset.ts';
import { silentLogger } from '../../proto/runtime/logger.ts';
import { VirtualTime } from '../../tools/testing/virtual/virtual-time.ts';
import { registered, theCluster } from '../proto/metadata/metadata-builders.ts';

/** Broker 1 is registered, under epoch 1. */
export function loneController(stateMachine = new MetadataStateMachine(silentLogger)): {
  stateMachine: MetadataStateMachine;
  log: MetadataLog;
} {
  const commit = (data: Uint8Array): number => {
    const index = stateMachine.image.revision + 1;
    stateMachine.apply([
      { index: logIndex(index), term: term(1), body: { kind: 'command', data } },
    ]);
    return index;
  };
  commit(
    encodeRecords([
      record('clusterFormed', {
        clusterId: theCluster,
        voters: [],
        featureLevel: featureLevels.maxFeatureLevel,
      }),
      registered(1),
    ]),
  );
  const log = {
    clock: new VirtualTime().clock,
    get image() {
      return stateMachine.image;
    },
    isActive: true,
    propose: (data: Uint8Array) => Promise.resolve(commit(data)),
    confirm: () => Promise.resolve(),
    onCommitted: () => undefined,
  };
  return { stateMachine, log };
}
