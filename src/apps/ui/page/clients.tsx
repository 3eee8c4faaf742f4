/** The Clients view: the recent denials and the connections of all nodes. */
import { useState } from 'preact/hooks';
import type { Bytes, ClientRow, Clients, Denial } from '../api.js';
import { useQuery } from './connection.js';
import { count, duration } from './format.js';
import { Card, Empty, Loading, Notice, Text, verbatim } from './parts.js';

type Columns<Row> = Readonly<Record<string, (row: Row) => Bytes>>;

const commandOf = ({ command }: Pick<ClientRow, 'command'>): Bytes => command.toUpperCase().replace('|', ' ');

const clientColumns: Columns<ClientRow> = {
  User: ({ user }) => user,
  Name: ({ name }) => name,
  'Last command': commandOf,
  Address: ({ address }) => address,
  Node: ({ node }) => String(node),
  Age: ({ ageMs }) => duration(ageMs),
  Idle: ({ idleMs }) => duration(idleMs),
};

const denialColumns: Columns<Denial> = {
  User: ({ user }) => user,
  Denied: ({ reason, object }) => (reason === 'auth' ? 'login' : `${reason} ${object}`),
  Command: commandOf,
  Address: ({ address }) => address,
  Node: ({ node }) => String(node),
  Count: (denial) => count(denial.count),
  Last: ({ time }) => `${duration(Math.max(0, Date.now() - time))} ago`,
};

function Table<Row>({ columns, rows }: { readonly columns: Columns<Row>; readonly rows: readonly Row[] }) {
  if (rows.length === 0) return <p class="muted">There are none.</p>;
  const cells = (row: Row) =>
    Object.entries(columns).map(([label, textOf]) => (
      <td key={label} data-label={label}>
        <Text bytes={textOf(row) || '–'} />
      </td>
    ));
  return (
    <table>
      <thead>
        <tr>
          {Object.keys(columns).map((label) => (
            <th key={label}>{label}</th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map((row) => (
          <tr>{cells(row)}</tr>
        ))}
      </tbody>
    </table>
  );
}

export function ClientsView() {
  const [filter, setFilter] = useState('');
  // Stop polling once access is denied, or the polls would fill ACL LOG.
  const [isDenied, setDenied] = useState(false);
  // The last reply stays while the user types a filter.
  const [reply, setReply] = useState<Clients>();
  const query = useQuery('clients', { filter }, { isActive: !isDenied, intervalMs: 2000 });
  if (query.reply && query.reply !== reply) setReply(query.reply);
  if (query.failure?.code === 'denied' && !isDenied) setDenied(true);
  if (isDenied)
    return (
      <Card title="Clients">
        <Empty title="No permission">This view shows the clients of all users, so its user needs @admin.</Empty>
      </Card>
    );
  const input = (
    <input
      {...verbatim}
      aria-label="Filter"
      placeholder="user, name, address"
      value={filter}
      onInput={(event) => setFilter(event.currentTarget.value)}
    />
  );
  return (
    <>
      <h1 class="hidden">Clients</h1>
      <Notice>{query.failure?.message}</Notice>
      <Notice isWarning>{reply?.missing.map((id) => `Node ${id} does not respond.`).join(' ')}</Notice>
      <Loading reply={reply} failure={query.failure} />
      {reply && (
        <>
          <Card title="Recent denials" class="clients">
            <Notice isWarning>{reply.missingDenials.map((id) => `Node ${id} refuses ACL LOG.`).join(' ')}</Notice>
            <Table columns={denialColumns} rows={reply.denials} />
          </Card>
          <Card title="Clients" class="clients" aside={input}>
            <Table columns={clientColumns} rows={reply.clients} />
            {reply.total > reply.clients.length && (
              <p class="muted">Filter the list to see the other {count(reply.total - reply.clients.length)}.</p>
            )}
          </Card>
        </>
      )}
    </>
  );
}
