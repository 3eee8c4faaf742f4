/** The panes of the Tables view. A write carries the revision that its form began with, as in `editor.tsx`. */
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { Requests, Value } from '../api.js';
import { type Failure, request, useAction, useQuery } from './connection.js';
import { WriteForm } from './editor.js';
import { count, counted, escapes, indented, invisibleInBlock } from './format.js';
import { Block, Empty, Figure, Loading, Notice, TableLink, Ttl, verbatim } from './parts.js';
import { Pane } from './prefix.js';
import { UndoHint, Versions } from './versions.js';

interface Props {
  readonly table: string;
  /** The view's prefix, which links keep. */
  readonly typed: string;
  readonly isShown: boolean;
  /** Opens a record, or closes the pane. */
  readonly open: (id?: string) => void;
  readonly onWrite: () => void;
}

interface Draft {
  readonly verb: 'Save' | 'Delete';
  readonly seen?: Value;
}

/** Without an id, the pane adds a record. */
export function RecordPane({ table, typed, id, isShown, open, onWrite }: Props & { readonly id?: string }) {
  const isNew = id === undefined;
  const [draft, setDraft] = useState<Draft | undefined>(isNew ? { verb: 'Save' } : undefined);
  const key = `${table}#r/${id}`;
  const query = useQuery('value', { key }, { isActive: isShown && !isNew, intervalMs: 2_000 });
  const value = query.reply?.value;
  const onCancel = () => (isNew ? open() : setDraft(undefined));
  const onDone = (writtenId: string): void => {
    onWrite();
    setDraft(undefined);
    open(draft?.verb === 'Delete' ? undefined : writtenId);
  };
  return (
    <Pane title={isNew ? 'New record' : 'Record'} onClose={() => open()}>
      <Notice>{query.failure?.message}</Notice>
      {!isNew && <Loading {...query} />}
      {value && (
        <dl>
          <Figure label="TTL">
            {value.ttlMs === null ? 'unlimited' : <Ttl ttlMs={value.ttlMs} time={query.time} />}
          </Figure>
          <Figure label="Revision">{value.revision}</Figure>
        </dl>
      )}
      {draft && <RecordForm {...{ table, typed, id, draft, value, onDone, onCancel }} refresh={query.refresh} />}
      {value && !draft && (
        <div class="buttons">
          <button type="button" onClick={() => setDraft({ verb: 'Save', seen: value })}>
            Edit
          </button>
          <button type="button" class="danger" onClick={() => setDraft({ verb: 'Delete', seen: value })}>
            Delete
          </button>
        </div>
      )}
      {value === null && <Empty title="This record does not exist" />}
      {value && (draft?.verb !== 'Save' || draft.seen?.revision !== value.revision) && (
        <figure class="value">
          {draft && <figcaption>The record now</figcaption>}
          <Block bytes={value.text ?? ''} />
        </figure>
      )}
      {query.reply && !draft && <Versions name={key} revision={value?.revision} isShown={isShown} />}
    </Pane>
  );
}

/** In indented JSON, invisible characters occur only within strings, where their escapes mean the same. */
const editable = (text: string): string =>
  (indented(text) ?? text).replace(new RegExp(invisibleInBlock, 'gu'), escapes);

interface FormProps extends Pick<Props, 'table' | 'typed'> {
  readonly id?: string;
  readonly draft: Draft;
  /** The record as the page shows it now. */
  readonly value?: Value | null;
  readonly refresh: () => void;
  readonly onDone: (id: string) => void;
  readonly onCancel: () => void;
}

function RecordForm({ table, typed, id, draft: { verb, seen }, value, refresh, onDone, onCancel }: FormProps) {
  const [duplicate, setDuplicate] = useState<Requests['writeRecord']['reply']['duplicate']>();
  const write = async ({ text }: { text?: string }, isOverride: boolean) => {
    setDuplicate(undefined);
    const revision = isOverride ? null : (seen?.revision ?? 0);
    const reply = await request('writeRecord', { table, id, revision, text }).finally(refresh);
    setDuplicate(reply.duplicate);
    return reply.duplicate ? undefined : reply.id;
  };
  const explain = (failure?: Failure) =>
    duplicate ? (
      <Notice>
        The record <TableLink table={table} typed={typed} id={duplicate.id} /> has the same{' '}
        {duplicate.fields.join(' and ')}. Use another value, or change that record.
      </Notice>
    ) : (
      <Notice>{failure?.message}</Notice>
    );
  return (
    <WriteForm view="Tables" canOverride={Boolean(value)} {...{ verb, write, explain, onDone, onCancel }}>
      {verb === 'Delete' ? (
        <p>Delete this record? {seen && <UndoHint value={seen} />}</p>
      ) : (
        <>
          <textarea
            {...verbatim}
            name="text"
            aria-label="JSON"
            rows={14}
            defaultValue={editable(seen?.text ?? '{"id":""}')}
          />
          <p class="muted small">
            No schema applies here: nothing validates fields, converts them or adds defaults. Indexes are kept up to
            date.
          </p>
        </>
      )}
    </WriteForm>
  );
}

/** Closing the pane ends the polling, and with it the work. */
export function VerifyPane({ table, typed, open, onWrite }: Props) {
  const [check, setCheck] = useState<Requests['verifyTable']['reply'] & { repair: boolean }>();
  const { run, failure, isBusy } = useAction();
  const stop = useMemo(() => new AbortController(), []);
  const verify = async (repair: boolean): Promise<void> => {
    const job = String(Math.random());
    setCheck(undefined);
    while (!stop.signal.aborted) {
      const reply = await request('verifyTable', { table, repair, job });
      setCheck({ ...reply, repair });
      if (reply.isComplete) return onWrite();
    }
  };
  useEffect(() => {
    void run(() => verify(false));
    return () => stop.abort();
  }, []);
  const { records = 0, missing = 0, extra = 0, invalid = [], repair, isComplete } = check ?? {};
  const needsRepair = missing + extra > 0 && !repair;
  const damage = `${repair ? 'Repaired' : 'Found'} ${count(missing)} missing and ${count(extra)} extra index entries.`;
  return (
    <Pane title="Verify" onClose={() => open()}>
      <p role="status">
        {isBusy && (records ? `Checked ${counted(records, 'record')} so far…` : 'Checking the index entries…')}
        {isComplete && `Checked ${counted(records, 'record')}. `}
        {isComplete && (missing + extra + invalid.length > 0 ? damage : 'The indexes match the records.')}
      </p>
      <Notice>{failure?.message}</Notice>
      {invalid.length > 0 && (
        <Notice>These records duplicate another, or an index cannot hold them. Edit or delete each one.</Notice>
      )}
      {invalid.map((id) => (
        <TableLink key={id} table={table} typed={typed} id={id} />
      ))}
      {needsRepair && (
        <button type="button" class="primary" onClick={() => run(() => verify(true))}>
          Repair
        </button>
      )}
    </Pane>
  );
}
