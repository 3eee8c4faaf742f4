/** What the commands of Redis may use of the node. */

import type { Client } from '../node/clients/client.js';
import type { Connections } from '../node/clients/connections.js';
import type { StatusHost } from '../node/clients/status.js';
import type { AdministrationHost } from '../node/users/administer.js';
import type { Journal } from '../node/users/journal.js';
import type { Logins } from '../node/users/logins.js';
import type { Links } from '../replica/links.js';
import type { Roster } from '../replica/membership/roster.js';
import type { Users } from '../replica/users/users.js';
import type { ClusterCursors } from './listing/cursors.js';
import type { Matcher } from './listing/matcher.js';
import type { PubSub } from './pubsub/pubsub.js';
import type { Failure, Reply } from './reply.js';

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
