/**
 * The forms that write. A write carries the revision that its form began with, so it never replaces a value that the
 * user has not seen. After a conflict the draft stays, the key's present state is shown, and only a separate
 * button overrides the conflict. In a list, an index may then name another element, so the user chooses again.
 */
import type { ComponentChildren } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type { Bytes, Edit, Element, KeyType, Value } from '../api.js';
import { useLeaveQuestion, type View } from './address.js';
import { Failure, failureOf, request, useAction } from './connection.js';
import { fromInput, invisibleInBlock, quoted, toInput, unquoted } from './format.js';
import { Block, Notice, Text, verbatim } from './parts.js';
import { UndoHint } from './versions.js';

export interface Draft {
  readonly kind: 'text' | 'element' | 'remove' | 'ttl' | 'persist' | 'delete';
  /** The element to change or remove; absent for a new one. */
  readonly element?: Element;
  readonly seen: Value;
  /** What was typed for an element of a list, before a conflict. */
  readonly typed?: Bytes;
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

interface FormProps {
  readonly view: View;
  readonly verb: 'Save' | 'Create' | 'Remove' | 'Delete';
  /** Resolves with the key or id that it has written, or with undefined if the form must stay open. */
  readonly write: (fields: Fields, isOverride: boolean) => Promise<Bytes | undefined>;
  readonly canOverride: boolean;
  readonly explain: (failure: Failure | undefined) => ComponentChildren;
  readonly onDone: (name: Bytes) => void;
  readonly onCancel: () => void;
  readonly children: ComponentChildren;
}

export const pendingQuestion = 'A write is in progress, and cannot be cancelled. Leave without seeing its outcome?';

/** A form that stays open until its write has an outcome. It focuses its first control, and submits on Ctrl-Enter. */
export function WriteForm({ view, verb, write, canOverride, explain, onDone, onCancel, children }: FormProps) {
  const form = useRef<HTMLFormElement>(null);
  const isClosed = useRef(false);
  const { run, failure, isBusy } = useAction();
  const offersOverride = canOverride && failure?.code === 'conflict';
  // Read the fields directly, because FormData may turn LF into CR LF.
  const inputs = () => [...form.current!.querySelectorAll<HTMLInputElement>('[name]')];
  useEffect(() => form.current?.querySelector<HTMLElement>('input, textarea, button')?.focus(), []);
  useLeaveQuestion(view, () => {
    if (isClosed.current) return undefined;
    if (isBusy) return pendingQuestion;
    return inputs().some((input) => input.value !== input.defaultValue) ? 'Discard what you have typed?' : undefined;
  });
  const close = (then: () => void): void => {
    isClosed.current = true;
    then();
  };
  const submit = (isOverride: boolean) =>
    run(async () => {
      const written = await write(Object.fromEntries(inputs().map(({ name, value }) => [name, value])), isOverride);
      if (written !== undefined && form.current) close(() => onDone(written));
    });
  const tone = verb === 'Delete' || verb === 'Remove' ? 'primary danger' : 'primary';
  return (
    <form
      ref={form}
      onKeyDown={({ key, ctrlKey, metaKey }) =>
        key === 'Enter' && (ctrlKey || metaKey) && form.current?.requestSubmit()
      }
      onBeforeInput={(event) => isBusy && event.preventDefault()}
      onSubmit={(event) => {
        event.preventDefault();
        if (!offersOverride) void submit(false);
      }}
    >
      {children}
      {explain(isBusy ? undefined : failure)}
      <div class="buttons">
        <button type="submit" class={tone} aria-disabled={isBusy || offersOverride}>
          {verb}
        </button>
        <button type="button" aria-disabled={isBusy} onClick={() => isBusy || close(onCancel)}>
          Cancel
        </button>
        {offersOverride && (
          <button type="button" class="danger" aria-disabled={isBusy} onClick={() => submit(true)}>
            {verb} anyway
          </button>
        )}
      </div>
      {isBusy && (
        <p class="muted small" role="status">
          Waiting for the outcome…
        </p>
      )}
    </form>
  );
}

/**
 * A text area would alter a CR or a byte that is not UTF-8, so such a value is edited as a JSON string. For any other
 * value the user chooses, because its quotes and backslashes may be meant as they are.
 */
function TextField({ label, bytes, rows }: { readonly label: string; readonly bytes: Bytes; readonly rows: number }) {
  const isQuoted = invisibleInBlock.test(bytes);
  const [hasEscapes, setHasEscapes] = useState(isQuoted);
  return (
    <>
      <label>
        <span>{isQuoted ? `${label}, as a JSON string because it has invisible characters` : label}</span>
        <textarea
          {...verbatim}
          name={hasEscapes ? 'quoted' : 'text'}
          rows={rows}
          defaultValue={isQuoted ? quoted(bytes) : bytes}
        />
      </label>
      {!isQuoted && (
        <label>
          <input type="checkbox" onChange={({ currentTarget }) => setHasEscapes(currentTarget.checked)} />
          <span>With escapes, in double quotes</span>
        </label>
      )}
    </>
  );
}

function textOf(fields: Fields): Bytes {
  const bytes = fields.quoted === undefined ? (fields.text ?? '') : unquoted(fields.quoted);
  if (bytes === undefined) throw new Error('The value must be one JSON string, in double quotes, such as "a\\u0000b".');
  return bytes;
}

function SecondsField({ ttlMs, placeholder }: { readonly ttlMs?: number | null; readonly placeholder?: string }) {
  const seconds = ttlMs ? String(Math.ceil(ttlMs / 1000)) : '';
  return (
    <label>
      <span>TTL in seconds</span>
      <input {...verbatim} name="seconds" inputMode="decimal" placeholder={placeholder} defaultValue={seconds} />
    </label>
  );
}

function ttlOf({ seconds = '' }: Fields): number {
  const ms = Math.round(Number(seconds) * 1000);
  if (!(ms > 0 && Number.isSafeInteger(ms))) throw new Error('The TTL must be a number of seconds above 0.');
  return ms;
}

function editOf({ kind, element }: Draft, fields: Fields): Edit {
  if (kind === 'text') return { action: 'set', text: textOf(fields) };
  if (kind === 'delete') return { action: 'delete' };
  if (kind === 'ttl') return { action: 'expire', ttlMs: ttlOf(fields) };
  if (kind === 'persist') return { action: 'expire', ttlMs: null };
  if (!element) return { action: 'add', name: fromInput(fields.name ?? ''), value: textOf(fields) };
  const { name } = element;
  return kind === 'remove' ? { action: 'remove', name } : { action: 'put', name, value: textOf(fields) };
}

function DraftFields({ draft: { kind, element, seen, typed } }: { readonly draft: Draft }) {
  const [nameHeading, valueHeading] = columns[seen.type];
  if (kind === 'text') return <TextField label="Value" bytes={seen.text ?? ''} rows={8} />;
  if (kind === 'ttl') return <SecondsField ttlMs={seen.ttlMs} />;
  if (kind === 'persist') return <p>Remove the TTL? The key will never expire.</p>;
  if (kind === 'delete')
    return (
      <p>
        Delete this key? <UndoHint value={seen} />
      </p>
    );
  return (
    <>
      {element ? (
        <p>
          {kind === 'remove' ? `Remove ${nameHeading.toLowerCase()}` : nameHeading} <Text bytes={element.name} />
          {seen.type === 'list' && (
            <>
              , <Text bytes={element.value} />
            </>
          )}
          {kind === 'remove' && '?'}
        </p>
      ) : (
        <label>
          <span>{nameHeading}</span>
          <input {...verbatim} name="name" />
        </label>
      )}
      {kind === 'element' && seen.type === 'zset' && (
        <label>
          <span>{valueHeading}</span>
          <input {...verbatim} name="text" defaultValue={element?.value} />
        </label>
      )}
      {kind === 'element' && seen.type !== 'zset' && valueHeading && (
        <TextField label={valueHeading} bytes={typed ?? element?.value ?? ''} rows={3} />
      )}
    </>
  );
}

interface EditorProps {
  readonly name: Bytes;
  readonly draft: Draft;
  /** The key as the page shows it now; null if it is gone. */
  readonly value: Value | null | undefined;
  readonly refresh: () => void;
  /** Called if the element of a list must be chosen again. */
  readonly onListChanged: (typed: Bytes | undefined) => void;
  readonly onDone: () => void;
  readonly onCancel: () => void;
}

const verbs = {
  text: 'Save',
  element: 'Save',
  ttl: 'Save',
  persist: 'Remove',
  remove: 'Remove',
  delete: 'Delete',
} as const;

export function Editor({ name, draft, value, refresh, onListChanged, onDone, onCancel }: EditorProps) {
  const { kind, element, seen } = draft;
  const isInList = seen.type === 'list' && element !== undefined;
  const write = async (fields: Fields, isOverride: boolean) => {
    const expected = isOverride ? { type: seen.type } : { revision: seen.revision };
    const edit = editOf(draft, fields);
    try {
      await request('write', { key: name, ...expected, edit }).finally(refresh);
      return name;
    } catch (error) {
      const { code, message } = failureOf(error);
      if (!isInList || code !== 'conflict') throw error;
      onListChanged(edit.action === 'put' ? edit.value : undefined);
      throw new Failure({ code, error: `${message} Choose the element again, in the list below.` });
    }
  };
  const explain = (failure?: Failure) => (
    <>
      <Notice>
        {failure?.code === 'conflict' && value === null
          ? 'The key no longer exists. Nothing was written.'
          : failure?.message}
      </Notice>
      {failure && kind === 'text' && value?.text !== undefined && value.revision !== seen.revision && (
        <figure class="value">
          <figcaption>The value now</figcaption>
          <Block bytes={value.text} />
        </figure>
      )}
    </>
  );
  const canOverride = value?.type === seen.type && !isInList;
  return (
    <WriteForm view="Keys" verb={verbs[kind]} {...{ write, canOverride, explain, onDone, onCancel }}>
      <DraftFields draft={draft} />
    </WriteForm>
  );
}

export function NewKey({
  prefix,
  onOpen,
  onClose,
}: {
  prefix: Bytes;
  onOpen: (key: Bytes) => void;
  onClose: () => void;
}) {
  const key = useRef('');
  const write = async (fields: Fields) => {
    if (!fields.name) throw new Error('The key needs a name.');
    key.current = fromInput(fields.name);
    const edit = { action: 'set', text: textOf(fields), ttlMs: fields.seconds?.trim() ? ttlOf(fields) : null } as const;
    await request('write', { key: key.current, revision: 0, edit });
    return key.current;
  };
  const explain = (failure?: Failure) =>
    failure?.code === 'conflict' ? (
      <Notice>
        This key exists already. Choose another name.{' '}
        <button type="button" onClick={() => onOpen(key.current)}>
          Open the key
        </button>
      </Notice>
    ) : (
      <Notice>{failure?.message}</Notice>
    );
  return (
    <section class="card pane" aria-label="New key" onKeyDown={(event) => event.key === 'Escape' && onClose()}>
      <header>
        <h2>New key</h2>
      </header>
      <WriteForm
        view="Keys"
        verb="Create"
        canOverride={false}
        onDone={onOpen}
        onCancel={onClose}
        {...{ write, explain }}
      >
        <label>
          <span>Key</span>
          <input {...verbatim} name="name" defaultValue={toInput(prefix)} />
        </label>
        <TextField label="Value" bytes="" rows={8} />
        <SecondsField placeholder="unlimited" />
      </WriteForm>
      <p class="muted small">This makes a string. Make other types in the Console, with HSET, RPUSH and so on.</p>
    </section>
  );
}
