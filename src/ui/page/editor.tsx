/**
 * The forms that write. A write carries the revision that its form began with, so it never replaces a value that the
 * user has not seen. After a conflict the draft stays, the key's present state is shown, and a second submit carries
 * the revision of that state.
 */
import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import type { Bytes, Edit, Element, KeyType, Value } from '../api.js';
import { request, useAction } from './connection.js';
import { fromInput, invisibleInBlock, quoted, toInput, unquoted } from './format.js';
import { Block, Notice, Text, verbatim } from './parts.js';

export interface Draft {
  readonly kind: 'text' | 'element' | 'remove' | 'lifetime' | 'delete';
  /** The element to change or remove; absent for a new one. */
  readonly element?: Element;
  readonly seen: Value;
}

/** Column headings for an element's name and value, by key type. */
export const columns: Readonly<Record<KeyType, readonly [string, string?]>> = {
  string: ['Value'],
  hash: ['Field', 'Value'],
  list: ['Index', 'Element'],
  set: ['Member'],
  zset: ['Member', 'Score'],
  stream: ['ID', 'Fields'],
};

type Fields = Readonly<Partial<Record<'name' | 'text' | 'quoted' | 'seconds', string>>>;

/** A form that focuses its first field or button, and also submits on Ctrl-Enter. */
export function Form({ onSubmit, children }: { onSubmit: (fields: Fields) => void; children: ComponentChildren }) {
  const form = useRef<HTMLFormElement>(null);
  useEffect(() => form.current?.querySelector<HTMLElement>('input, textarea, button')?.focus(), []);
  return (
    <form
      ref={form}
      onKeyDown={({ key, ctrlKey, metaKey }) =>
        key === 'Enter' && (ctrlKey || metaKey) && form.current?.requestSubmit()
      }
      onSubmit={(event) => {
        event.preventDefault();
        // Read the fields directly, because FormData may turn LF into CR LF.
        const fields = event.currentTarget.querySelectorAll<HTMLInputElement>('[name]');
        onSubmit(Object.fromEntries([...fields].map(({ name, value }) => [name, value])));
      }}
    >
      {children}
    </form>
  );
}

/** A text area would alter a CR or a byte that is not UTF-8, so such a value is edited as a JSON string. */
function TextField({ label, bytes, rows }: { readonly label: string; readonly bytes: Bytes; readonly rows: number }) {
  const isQuoted = invisibleInBlock.test(bytes);
  return (
    <label>
      <span>{isQuoted ? `${label}, as a JSON string because it has invisible characters` : label}</span>
      <textarea
        {...verbatim}
        name={isQuoted ? 'quoted' : 'text'}
        rows={rows}
        defaultValue={isQuoted ? quoted(bytes) : bytes}
      />
    </label>
  );
}

function textOf(fields: Fields): Bytes {
  const bytes = fields.quoted === undefined ? (fields.text ?? '') : unquoted(fields.quoted);
  if (bytes === undefined) throw new Error('The value must be one JSON string, in double quotes, such as "a\\u0000b".');
  return bytes;
}

function SecondsField() {
  return (
    <label>
      <span>TTL in seconds</span>
      <input {...verbatim} name="seconds" inputMode="decimal" placeholder="unlimited" />
    </label>
  );
}

function ttlOf({ seconds = '' }: Fields): number | null {
  if (seconds.trim() === '') return null;
  const ms = Math.round(Number(seconds) * 1000);
  if (!(ms > 0 && Number.isSafeInteger(ms))) throw new Error('The TTL must be a number of seconds above 0, or empty.');
  return ms;
}

function editOf({ kind, element }: Draft, fields: Fields): Edit {
  const name = element?.name ?? fromInput(fields.name ?? '');
  if (kind === 'text') return { action: 'set', text: textOf(fields) };
  if (kind === 'element') return { action: 'put', name, value: textOf(fields) };
  if (kind === 'lifetime') return { action: 'expire', ttlMs: ttlOf(fields) };
  return kind === 'remove' ? { action: 'remove', name } : { action: 'delete' };
}

function DraftFields({ draft: { kind, element, seen } }: { readonly draft: Draft }) {
  const [nameHeading, valueHeading] = columns[seen.type];
  if (kind === 'text') return <TextField label="Value" bytes={seen.text ?? ''} rows={8} />;
  if (kind === 'lifetime') return <SecondsField />;
  if (kind === 'delete') return <p>Delete this key? That cannot be undone.</p>;
  return (
    <>
      {element ? (
        <p>
          {kind === 'remove' ? `Remove ${nameHeading.toLowerCase()}` : nameHeading} <Text bytes={element.name} />
          {kind === 'remove' && '?'}
        </p>
      ) : (
        <label>
          <span>{nameHeading}</span>
          <input {...verbatim} name="name" />
        </label>
      )}
      {kind === 'element' && valueHeading && (
        <TextField label={valueHeading} bytes={element?.value ?? ''} rows={seen.type === 'zset' ? 1 : 3} />
      )}
    </>
  );
}

interface EditorProps {
  readonly name: Bytes;
  readonly draft: Draft;
  /** The key as the page shows it now; null if it is gone. */
  readonly value: Value | null | undefined;
  readonly onConflict: () => void;
  readonly onDone: () => void;
  readonly onCancel: () => void;
}

export function Editor({ name, draft, value, onConflict, onDone, onCancel }: EditorProps) {
  const { run, failure, isBusy } = useAction();
  const isConflict = failure?.code === 'conflict';
  useEffect(() => {
    if (isConflict) onConflict();
  }, [failure]);
  const isRemoval = draft.kind === 'delete' || draft.kind === 'remove';
  const verb = { delete: 'Delete', remove: 'Remove' }[draft.kind as string] ?? 'Save';
  const canWrite = !isConflict || value !== null || draft.kind === 'text';
  const submit = (fields: Fields) =>
    run(async () => {
      const revision = isConflict ? (value?.revision ?? 0) : draft.seen.revision;
      await request('write', { key: name, revision, edit: editOf(draft, fields) });
      onDone();
    });

  return (
    <Form onSubmit={submit}>
      <DraftFields draft={draft} />
      <Notice>
        {isConflict && value === null ? 'The key no longer exists. Nothing was written.' : failure?.message}
      </Notice>
      {isConflict && draft.kind === 'text' && value?.text !== undefined && (
        <figure class="value">
          <figcaption>The value now</figcaption>
          <Block bytes={value.text} />
        </figure>
      )}
      <div class="buttons">
        {canWrite && (
          <button type="submit" class={isRemoval ? 'primary danger' : 'primary'} aria-disabled={isBusy}>
            {isConflict ? `${verb} anyway` : verb}
          </button>
        )}
        <button type="button" onClick={onCancel}>
          {isConflict ? 'Discard my change' : 'Cancel'}
        </button>
      </div>
    </Form>
  );
}

export function NewKey(props: { prefix: Bytes; onOpen: (key: Bytes) => void; onClose: () => void }) {
  const { run, failure, isBusy } = useAction();
  const key = useRef('');
  const isTaken = failure?.code === 'conflict';
  const submit = (fields: Fields) =>
    run(async () => {
      if (!fields.name) throw new Error('The key needs a name.');
      key.current = fromInput(fields.name);
      const edit = { action: 'set', text: textOf(fields), ttlMs: ttlOf(fields) } as const;
      await request('write', { key: key.current, revision: 0, edit });
      props.onOpen(key.current);
    });
  return (
    <section class="card pane" aria-label="New key" onKeyDown={(event) => event.key === 'Escape' && props.onClose()}>
      <header>
        <h2>New key</h2>
      </header>
      <Form onSubmit={submit}>
        <label>
          <span>Key</span>
          <input {...verbatim} name="name" defaultValue={toInput(props.prefix)} />
        </label>
        <TextField label="Value" bytes="" rows={8} />
        <SecondsField />
        <Notice>{isTaken ? 'This key exists already. Choose another name, or open it.' : failure?.message}</Notice>
        <div class="buttons">
          <button type="submit" class="primary" aria-disabled={isBusy}>
            Create
          </button>
          {isTaken && (
            <button type="button" onClick={() => props.onOpen(key.current)}>
              Open the key
            </button>
          )}
          <button type="button" onClick={props.onClose}>
            Cancel
          </button>
        </div>
        <p class="muted small">This makes a string. Make other types in the Console, with HSET, RPUSH and so on.</p>
      </Form>
    </section>
  );
}
