/** The Console view. It only sends what is typed, and shows what the shell reports (src/cli/shell/console.ts). */
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { ConsoleEntry, ConsoleState, ReplyTable } from '../api.js';
import { consoleListeners, database, sendInput } from './connection.js';
import { counted, indented, unquoted } from './format.js';
import { Block, Disclosure, Empty, Notice, Text, verbatim } from './parts.js';

interface Props {
  readonly isShown: boolean;
  readonly onTransaction: (isOpen: boolean) => void;
}

const maxEntries = 200;
const initialRowCount = 100;
/** A cell of up to this many characters stays on one line. */
const unbrokenLength = 24;
const examples = ['SET greeting hello', 'GET greeting', 'BEGIN', 'STATUS', 'HELP'];
const lostReply = 'UNKNOWN disconnected the page lost its connection, so the command may have taken effect';

/** A typed AUTH is remembered across a reload, as by another database, so that the new console waits for another. */
const loginMark = `console login ${location.pathname}`;

function useConsole(remember: (line: string) => void) {
  const [, render] = useState({});
  const { current: view } = useRef({
    entries: [] as ConsoleEntry[],
    state: { transaction: 'none', database, isAsking: false, inputs: 0, isBusy: false } as ConsoleState,
    /** The inputs on this socket, and what is added to the ids of its entries. */
    sent: 0,
    firstId: 0,
    nextId: 0,
  });
  const isPending = (): boolean => view.state.isBusy || view.state.inputs < view.sent;
  const show = (entry: ConsoleEntry): void => {
    const id = view.firstId + entry.id;
    if (entry.line !== undefined && !entry.isSecret) remember(entry.line);
    if (id >= view.nextId) view.entries = [...view.entries.slice(1 - maxEntries), { ...entry, id }];
    else view.entries = view.entries.map((old) => (old.id === id ? { ...old, ...entry, id } : old));
    view.nextId = Math.max(view.nextId, id + 1);
  };
  /** A line without a reply may have been a BEGIN, so the next console starts in a failed transaction. */
  const lose = (): void => {
    const transaction = view.state.transaction !== 'none' || isPending() ? 'failed' : 'none';
    if (view.state.inputs < view.sent) show({ id: view.nextId - view.firstId });
    view.entries = view.entries.map((entry) => (entry.reply ? entry : { ...entry, reply: lostReply, isError: true }));
    view.state = { ...view.state, transaction, isAsking: false, inputs: 0, isBusy: false };
    view.sent = 0;
    view.firstId = view.nextId;
  };
  useEffect(() => {
    consoleListeners.add((event) => {
      if (event) view.state = event.state;
      else lose();
      if (event) sessionStorage.setItem(loginMark, `${event.state.hasLogin}`);
      if (event?.entry) show(event.entry);
      render({});
    });
  }, []);
  const send = (text: string): boolean => {
    const { transaction, database } = view.state;
    const hadLogin = sessionStorage.getItem(loginMark) === 'true';
    const isSent = sendInput({ text, database, mayHaveTransaction: transaction !== 'none', hadLogin });
    if (isSent) view.sent++;
    render({});
    return isSent;
  };
  const clear = (): void => {
    view.entries = [];
    render({});
  };
  return { ...view, isPending: isPending(), isAnswering: view.state.inputs < view.sent, send, clear };
}

/** Command history for the arrow keys. Moving past the newest line restores the unfinished input. */
function useHistory() {
  const { current: history } = useRef({ lines: [] as string[], back: 0, unfinished: '' });
  const remember = (line: string): void => {
    if (line !== history.lines.at(-1)) history.lines.push(line);
    history.back = 0;
  };
  const recall = (event: KeyboardEvent): void => {
    const step = { ArrowUp: 1, ArrowDown: -1 }[event.key];
    const input = event.currentTarget as HTMLTextAreaElement;
    // Within several lines, the arrow keys move the cursor.
    const beyond = step === 1 ? input.value.slice(0, input.selectionStart) : input.value.slice(input.selectionEnd);
    if (!step || beyond.includes('\n')) return;
    event.preventDefault();
    if (history.back === 0) history.unfinished = input.value;
    history.back = Math.max(0, Math.min(history.lines.length, history.back + step));
    input.value = history.back === 0 ? history.unfinished : history.lines.at(-history.back)!;
  };
  return { remember, recall };
}

export function ConsoleView({ isShown, onTransaction }: Props) {
  const { remember, recall } = useHistory();
  const { entries, state, isPending, isAnswering, send, clear } = useConsole(remember);
  const [isUnsent, setUnsent] = useState(false);
  const input = useRef<HTMLTextAreaElement>(null);
  useEffect(() => onTransaction(state.transaction !== 'none'), [state.transaction]);
  const log = useRef<HTMLDivElement>(null);
  useEffect(() => {
    if (isShown) input.current?.focus();
  }, [isShown]);
  const showNewest = (): void => void log.current!.scrollTo(0, log.current!.scrollHeight);
  useLayoutEffect(showNewest, [entries]);
  // Keep the newest line visible when the log is resized, as by a phone's keyboard or the transaction bar.
  useLayoutEffect(() => new ResizeObserver(showNewest).observe(log.current!), []);
  const run = (text: string): boolean => {
    input.current?.focus();
    const isClear = text.trim().toLowerCase() === 'clear';
    if (isClear) clear();
    const hasRun = isClear || (text.trim() === '' && !state.isAsking) || send(text);
    setUnsent(!hasRun);
    return hasRun;
  };
  const button = (line: string, label = line, isDisabled = isPending) => (
    <button key={line} type="button" disabled={isDisabled} onClick={() => run(line)}>
      {label}
    </button>
  );
  const submit = (event: Event): void => {
    event.preventDefault();
    if (run(input.current!.value)) input.current!.value = '';
  };
  const onKeyDown = (event: KeyboardEvent): void =>
    event.key === 'Enter' && !event.shiftKey && !event.isComposing ? submit(event) : recall(event);
  return (
    <section class="card console" aria-label="Console">
      <h1 class="hidden">Console</h1>
      <div ref={log} class="log" role="log">
        {entries.length === 0 && (
          <Empty title="Run a command">
            <span>The arrow keys recall earlier lines, and “clear” empties the console.</span>
            <div class="buttons examples">{examples.map((line) => button(line))}</div>
          </Empty>
        )}
        {entries.map((entry) => (
          <Exchange key={entry.id} entry={entry} />
        ))}
      </div>
      {state.isAsking && (
        <div class="transaction" role="alert">
          <strong>Bypass the table? [y/N]</strong>
          <div class="buttons">
            {button('y', 'Yes', isAnswering)}
            {button('n', 'No', isAnswering)}
          </div>
        </div>
      )}
      {state.transaction !== 'none' && (
        <div class="transaction" role="status">
          {state.transaction === 'open' ? (
            <span>
              <strong>A transaction is open.</strong> It takes commands on keys of every type, but no scripts. Its
              writes wait for COMMIT.
            </span>
          ) : (
            <span>
              <strong>The transaction has failed or was interrupted.</strong> Roll back to go on.
            </span>
          )}
          <div class="buttons">
            {state.transaction === 'open' && button('COMMIT', 'Commit')}
            {button('ROLLBACK', 'Roll back')}
          </div>
        </div>
      )}
      <Notice isWarning>{state.userNote && `After a failover: ${state.userNote}.`}</Notice>
      <Notice>{isUnsent && 'The page is not connected, so nothing was sent.'}</Notice>
      <form onSubmit={submit}>
        <textarea
          {...verbatim}
          ref={input}
          rows={1}
          aria-label="Command"
          placeholder={state.database === database ? 'Type a command' : `Type a command for database ${state.database}`}
          onKeyDown={onKeyDown}
        />
        <button type="submit" class="primary">
          Run
        </button>
      </form>
    </section>
  );
}

function Reply({ line = '', reply }: { readonly line?: string; readonly reply: string }) {
  if (/^\s*help\b/i.test(line) && reply.startsWith('[')) {
    // Split HELP lines into columns: two or more spaces separate a command's usage from its summary.
    const rows = (JSON.parse(reply) as string[]).map((text) => text.trim().split(/ {2,}/));
    return (
      <div class="help">
        {rows.map((cells) => (
          <p>
            {cells.map((cell) => (
              <span>{cell}</span>
            ))}
          </p>
        ))}
      </div>
    );
  }
  // A value that is JSON is shown without the quotes and escapes of the reply.
  const value = unquoted(reply);
  return <Block bytes={value !== undefined && indented(value) !== undefined ? value : reply} />;
}

function Table({ caption, headings, rows, footer, source }: ReplyTable) {
  const [length, setLength] = useState(initialRowCount);
  const alignments = headings.map((_, at) => (rows.every((row) => row[at]!.isNumber) ? 'right' : ''));
  return (
    <div class="table">
      <table>
        {caption && <caption>{caption}</caption>}
        <thead>
          <tr>
            {headings.map((heading, at) => (
              <th class={alignments[at]}>{heading}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.slice(0, length).map((row) => (
            <tr>
              {row.map(({ text, style = '' }, at) => (
                <td class={`${alignments[at] ?? ''} ${style} ${text.length > unbrokenLength ? 'wraps' : ''}`}>
                  {text && <Text bytes={text} />}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {rows.length > length && (
        <button type="button" onClick={() => setLength(2 * length)}>
          Show more ({counted(rows.length - length, 'row')} left)
        </button>
      )}
      {rows.length === 0 && <p class="muted small">No rows</p>}
      {footer && <p class="muted small">{footer}</p>}
      {source && source.length > 0 && <Block bytes={source.join('\n')} />}
    </div>
  );
}

function Tables({ tables, reply }: { readonly tables: readonly ReplyTable[]; readonly reply: string }) {
  return (
    <>
      {tables.map((table) => (
        <Table {...table} />
      ))}
      <Disclosure summary="Raw reply">
        <Block bytes={reply} />
      </Disclosure>
    </>
  );
}

function Exchange({
  entry: { line, reply, tables, advice, isError, inTransaction },
}: {
  readonly entry: ConsoleEntry;
}) {
  return (
    <div class={inTransaction ? 'entry in-transaction' : 'entry'}>
      {line !== undefined && (
        <div class="line">
          <Text bytes={line} />
        </div>
      )}
      <div class={isError ? 'reply bad' : 'reply'}>
        {reply === undefined ? (
          '…'
        ) : tables ? (
          <Tables tables={tables} reply={reply} />
        ) : (
          <Reply line={line} reply={reply} />
        )}
      </div>
      {advice !== undefined && (
        <div class="muted">
          <Text bytes={`(${advice})`} />
        </div>
      )}
    </div>
  );
}
