/** What a method of etcd's API gets. */
import type { Client } from '../../execution/executor/client.js';
import type { Auth } from './auth.js';
import type { Backend } from './backend.js';
import type { Call } from './call.js';
import type { Figures } from './figures.js';
import type { Members } from './members.js';
import type { Renewals } from './renewals.js';
import type { Watches } from './watch/watches.js';

export interface Context {
  readonly backend: Backend;
  readonly auth: Auth;
  readonly members: Members;
  readonly watches: Watches;
  readonly renewals: Renewals;
  readonly figures: Figures;
  readonly call: Call;
  /** May be undefined for a method that needs no login. */
  readonly client: Client;
}
