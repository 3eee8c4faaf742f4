/** What the files of this folder need of the node. */
import type { Clients } from '../application.js';
import type { Consensus } from '../consensus.js';
import type { PartHost } from '../host.js';
import type { Roster } from '../membership/roster.js';

export interface SnapshotsHost extends PartHost {
  readonly roster: Pick<Roster, 'applied' | 'installed'>;
  readonly consensus: Consensus;
  readonly applier: {
    readonly isBusy: boolean;
    readonly staged: number;
    loaded(index: number): void;
    memoryIsFree(): void;
  };
  readonly application: { readonly connections: Pick<Clients, 'hold'> };
  settle(): boolean;
}
