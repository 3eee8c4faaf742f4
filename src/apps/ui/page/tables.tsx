/** The Tables view: the names of the tables, one table's records in columns, and a pane for a record or a check. */
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { RecordQuery, Requests, Scalar } from '../api.js';
import { hashOf, mayLeave, useScoped, type ViewProps } from './address.js';
import { useQuery } from './connection.js';
import { counted, fromInput, toInput, tryParseJson } from './format.js';
import { Empty, Loading, Notice, Pager, PrefixInput, Shortened, Text, verbatim } from './parts.js';
import { RecordPane, VerifyPane } from './table-panes.js';

const operators = { equals: '=', prefix: 'starts with', gt: '>', gte: '≥', lt: '<', lte: '≤' };
const noFilter = { operator: 'equals', typed: '' };
type Filter = typeof noFilter;

export function TablesView(props: ViewProps) {
  const { isShown, place, go } = props;
  const { typed, table } = place;
  // A search lists all keys outside tables, so it runs once per visit and prefix.
  const job = useMemo(() => String(Math.random()), [typed, isShown]);
  const [isDone, setDone] = useScoped<boolean>(job);
  const options = { isActive: isShown && !isDone, intervalMs: 0 };
  const { reply, failure } = useQuery('tables', { prefix: fromInput(typed), job }, options);
  const isDenied = failure?.code === 'denied';
  useEffect(() => setDone(reply?.isComplete || isDenied), [reply, failure]);
  if (!isShown && table === undefined) return null;
  return (
    <div class="tables">
      <h1 class="hidden">Tables</h1>
      <section class="card names" aria-label="Tables">
        <PrefixInput value={typed} onInput={(text) => go({ ...place, typed: text }, 'replaceState')} />
        <Notice>{isDenied ? 'Access denied. Type a prefix that your user may list.' : failure?.message}</Notice>
        {reply?.names.map((name) => (
          <a key={name} href={hashOf('Tables', { typed, table: name })} aria-current={name === table}>
            <Text bytes={name} />
          </a>
        ))}
        {!reply?.isComplete && !failure && <p class="muted small">Searching. A prefix shortens the search.</p>}
        {reply?.isCut && <p class="muted small">There may be more tables. Type a prefix to see others.</p>}
      </section>
      {table !== undefined ? (
        <Table key={table} table={table} {...props} />
      ) : (
        <section class="card list" aria-label="Records">
          {reply?.isComplete && reply.names.length === 0 ? (
            <Empty title="No table was found">
              A table holds JSON records with indexes. An application creates one with its first write:
              <code>await db.table(users).insert(record)</code>
            </Empty>
          ) : (
            <Empty title="Choose a table" />
          )}
        </section>
      )}
    </div>
  );
}

/** A JSON number, boolean, null or quoted string has that type. Anything else is text. */
function scalarOf(typed: string): Scalar {
  const value = tryParseJson(typed);
  if (typeof value === 'number') return Number.isFinite(value) ? value : typed;
  return value === null || typeof value === 'boolean' ? value : fromInput(typed);
}

/** An index can filter by a field only if all fields before it have one value. `usable` has those fields. */
function conditionsOf(fields: readonly string[], filters: Readonly<Record<number, Filter>>) {
  const usable: string[] = [];
  let where: RecordQuery['where'] = {};
  let range: RecordQuery['range'] = {};
  for (const [at, field] of fields.entries()) {
    const { operator, typed } = filters[at] ?? noFilter;
    usable.push(field);
    if (typed === '') break;
    if (operator !== 'equals') {
      range = { [field]: { [operator]: operator === 'prefix' ? fromInput(typed) : scalarOf(typed) } };
      break;
    }
    where = { ...where, [field]: scalarOf(typed) };
  }
  return { usable, where, range };
}

function FilterField({ field, filter, onChange }: { field: string; filter: Filter; onChange: (to: Filter) => void }) {
  return (
    <div class="filter">
      <Text bytes={field} />
      <select
        aria-label={`Comparison for ${field}`}
        value={filter.operator}
        onChange={({ currentTarget }) => onChange({ ...filter, operator: currentTarget.value })}
      >
        {Object.entries(operators).map(([operator, label]) => (
          <option value={operator}>{label}</option>
        ))}
      </select>
      <input
        {...verbatim}
        aria-label={field}
        placeholder="any"
        value={filter.typed}
        onInput={({ currentTarget }) => onChange({ ...filter, typed: currentTarget.value })}
      />
    </div>
  );
}

/** Returns the query that the user has chosen, and the controls for it. */
function useChoice(indexes: Requests['table']['reply']['indexes'], open: (id: string) => void) {
  const [chosen, setChosen] = useState('id');
  const [reverse, setReverse] = useState(false);
  const { name: index = 'id', fields = [] } = indexes.find(({ name }) => name === chosen) ?? {};
  const [filters = {}, setFilters] = useScoped<Record<number, Filter>>(index);
  const { usable, where, range } = conditionsOf(fields, filters);
  const controls = (
    <div class="buttons">
      <select aria-label="Index" value={index} onChange={({ currentTarget }) => setChosen(currentTarget.value)}>
        <option value="id">Index: id</option>
        {indexes.map(({ name, fields, unique }) => (
          <option value={name}>
            {toInput(`${unique ? 'Unique index' : 'Index'}: ${name} (${fields.join(', ')})`)}
          </option>
        ))}
      </select>
      <button type="button" title="Reverse the order" onClick={() => setReverse(!reverse)}>
        {reverse ? 'Descending' : 'Ascending'}
      </button>
      {index === 'id' && (
        <input
          {...verbatim}
          aria-label="Open an id"
          placeholder="Open an id"
          onKeyDown={({ key, currentTarget: { value } }) => key === 'Enter' && value && open(fromInput(value))}
        />
      )}
      {usable.map((field, at) => (
        <FilterField
          field={field}
          filter={filters[at] ?? noFilter}
          onChange={(to) => setFilters({ ...filters, [at]: to })}
        />
      ))}
    </div>
  );
  return { query: { index, reverse, where, range }, isFiltered: Boolean(filters[0]?.typed), controls };
}

function Table({ table, isShown, place, go }: ViewProps & { readonly table: string }) {
  const [tool, setTool] = useState<'add' | 'verify'>();
  const [checks, setChecks] = useState(0);
  const open = (id?: string, newTool?: typeof tool): void => {
    const staysOpen = id === place.key && (id !== undefined || newTool === tool);
    if (!staysOpen && !mayLeave('Tables')) return;
    if (newTool === 'verify') setChecks(checks + 1);
    setTool(newTool);
    go({ ...place, key: id });
  };
  const info = useQuery('table', { table }, { isActive: isShown, intervalMs: 60_000 });
  const { query, isFiltered, controls } = useChoice(info.reply?.indexes ?? [], open);
  const [cursors = [], setCursors] = useScoped<readonly string[]>(JSON.stringify(query));
  const page = useQuery(
    'records',
    { table, ...query, after: cursors.at(-1) },
    { isActive: isShown, intervalMs: 3_000 },
  );
  const onWrite = (): void => {
    info.refresh();
    page.refresh();
  };
  const pane = { table, typed: place.typed, isShown, open, onWrite };
  return (
    <>
      <section class="card list records" aria-label="Records">
        <div class="buttons">
          <h2>
            <Text bytes={table} />
          </h2>
          <span class="muted total">
            {info.reply &&
              `${counted(info.reply.count, 'record')} · ${counted(info.reply.indexes.length, 'index', 'indexes')}`}
          </span>
          <button type="button" onClick={() => open(undefined, 'verify')}>
            Verify
          </button>
          <button type="button" class="primary" onClick={() => open(undefined, 'add')}>
            Add
          </button>
        </div>
        {controls}
        {info.reply?.unbuilt.map((name) => (
          <Notice isWarning>{`The index ${name} is not built yet. The application's sync() completes it.`}</Notice>
        ))}
        <Notice>{(page.failure ?? info.failure)?.message}</Notice>
        <Loading {...page} />
        {page.reply?.rows.length === 0 ? (
          <Empty title={isFiltered ? 'No record matches' : 'No records'}>
            {isFiltered && 'Put text that looks like a number in double quotes: "7".'}
          </Empty>
        ) : (
          <div class="scroll">{page.reply && <Grid {...page.reply} openId={place.key} open={open} />}</div>
        )}
        {page.reply?.isCut && <p class="muted small">Not all fields are shown. Open a record to see the others.</p>}
        <Pager cursors={cursors} next={page.reply?.next} rows={page.reply?.rows.length} onChange={setCursors} />
      </section>
      {(place.key !== undefined || tool === 'add') && <RecordPane key={place.key} id={place.key} {...pane} />}
      {place.key === undefined && tool === 'verify' && <VerifyPane key={checks} {...pane} />}
    </>
  );
}

function Grid({
  columns,
  rows,
  openId,
  open,
}: Requests['records']['reply'] & { openId?: string; open(id: string): void }) {
  return (
    <table>
      <thead>
        <tr>
          {['id', ...columns].map((name) => (
            <th key={name}>
              <Text bytes={name} />
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map(({ id, isDamaged, cells }, at) => (
          <tr key={isDamaged ? at : id} aria-current={id === openId} onClick={() => open(id)}>
            <td>
              <button type="button">
                <Shortened bytes={id} />
              </button>
            </td>
            {isDamaged && (
              <td class="bad" colSpan={Math.max(1, columns.length)}>
                Damaged: open it, or Verify
              </td>
            )}
            {cells.map((cell) => (
              <td class={cell?.isJson ? 'json' : undefined}>{cell && <Text bytes={cell.text} />}</td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
