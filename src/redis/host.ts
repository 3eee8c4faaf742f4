/** What the commands of Redis may use of the node. */

import type { Connections } from '../node/clients/connections.js';
import type { StatusHost } from '../node/clients/status.js';
import type { Links } from '../node/links.js';
import type { Roster } from '../node/membership/roster.js';
import type { AdministrationHost } from '../node/users/administer.js';
import type { Journal } from '../node/users/journal.js';
import type { Logins } from '../node/users/logins.js';
import type { Users } from '../node/users/users.js';
import type { Procedures } from './procedures.js';
import type { PubSub } from './pubsub/pubsub.js';
import type { Turns } from './turns.js';

export interface RedisHost extends AdministrationHost, StatusHost {
  readonly roster: Roster;
  readonly links: Pick<Links, 'isUp'>;
  readonly connections: Pick<Connections, 'connected' | 'limiter' | 'clients' | 'kill' | 'isGone'>;
  readonly users: Users;
  readonly logins: Pick<Logins, 'check'>;
  readonly journal: Journal;
  readonly pubsub: PubSub;
  readonly procedures: Pick<Procedures, 'run' | 'use' | 'matcher' | 'cursors'>;
  readonly turns: Pick<Turns, 'take' | 'end'>;
}
