/** What the commands of Redis may use of the node. */

import type { Failure, Reply } from '../../commands/replies/reply.js';
import type { ClusterCursors } from '../../executor/listing/cluster-cursors.js';
import type { Matcher } from '../../executor/listing/matcher.js';
import type { Links } from '../../replica/links.js';
import type { Roster } from '../../replica/membership/roster.js';
import type { Users } from '../../replica/users/users.js';
import type { Client } from '../clients/client.js';
import type { Connections } from '../clients/connections.js';
import type { StatusHost } from '../clients/status.js';
import type { PubSub } from '../pubsub/pubsub.js';
import type { AdministrationHost } from '../users/administer.js';
import type { Journal } from '../users/journal.js';
import type { Logins } from '../users/logins.js';

export interface RedisHost extends AdministrationHost, StatusHost {
  readonly roster: Roster;
  readonly links: Pick<Links, 'isUp'>;
  readonly connections: Pick<Connections, 'connected' | 'limiter' | 'clients' | 'kill' | 'isGone' | 'writeAhead'>;
  readonly users: Users;
  readonly logins: Pick<Logins, 'check'>;
  readonly journal: Journal;
  readonly pubsub: PubSub;
  readonly matcher: Matcher;
  readonly cursors: ClusterCursors;
  // The executor builds on the commands, so they name only what they call of it.
  readonly reading: {
    behindBarrier<T>(read: () => T, showsTime: boolean): Promise<T>;
    again<T>(read: () => T): Promise<T>;
  };
  readonly scripts: {
    source(digest: string): string | undefined;
    catchUp(): Promise<void>;
    keep(source: string | undefined): Promise<void>;
  };
  readonly waiters: { readonly size: number; unblock(client: Client, last: Reply): boolean };
  readonly optimistic: { problemOf(source: string): Promise<Failure | undefined>; kill(): boolean };
}
