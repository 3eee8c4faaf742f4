/** The Console view: the line protocol on this tab's own connection. The history lives in memory only. */
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { ReplyTable } from '../api.js';
import { database, failureOf, request } from './connection.js';
import { counted, indented, unquoted } from './format.js';
import { Block, Disclosure, Empty, Text, verbatim } from './parts.js';

interface Exchange {
  readonly id: number;
  /** The command line; absent for a notice from the page itself. */
  readonly line?: string;
  readonly inTransaction: boolean;
  readonly reply?: string;
  readonly tables?: readonly ReplyTable[];
  readonly advice?: string;
  readonly isError?: boolean;
  readonly needsConsent?: boolean;
}

interface Props {
  readonly tab: string | undefined;
  readonly isShown: boolean;
  readonly inTransaction: boolean;
  readonly onTransaction: (isOpen: boolean) => void;
}

const maxEntries = 200;
const initialRowCount = 100;
/** A cell of up to this many characters stays on one line. */
const unbrokenLength = 24;
const examples = ['SET greeting hello', 'GET greeting', 'BEGIN', 'STATUS', 'HELP'];
/** Matches the start of a command whose arguments may contain passwords. */
const secretCommandPattern = /^\s*["']?(AUTH|ACL["']?\s+["']?SETUSER)["']?(?=\s)/i;

function useConsole({ tab, inTransaction, onTransaction }: Props) {
  const [entries, setEntries] = useState<readonly Exchange[]>([]);
  const nextId = useRef(0);
  // The database chosen with SELECT is kept across reconnects.
  const selected = useRef(database);
  // Lines that are typed ahead run in their order.
  const queue = useRef(Promise.resolve());
  // Set while a command waits for the answer to its question.
  const decide = useRef<(consent: boolean) => void>(null);
  const add = (entry: Omit<Exchange, 'id'>): number => {
    const id = nextId.current++;
    setEntries((old) => [...old.slice(1 - maxEntries), { ...entry, id }]);
    return id;
  };
  useEffect(() => {
    if (!inTransaction) return;
    add({ inTransaction, reply: 'The connection was lost, so the transaction has ended.', isError: true });
    onTransaction(false);
  }, [tab]);
  const ask = async (line: string, consent?: boolean): Promise<Partial<Exchange>> => {
    if (tab === undefined) return { reply: 'The page is not connected, so nothing was sent.', isError: true };
    try {
      const answer = await request('console', { tab, line, consent, database: selected.current });
      selected.current = answer.database ?? 0;
      onTransaction(answer.inTransaction);
      return { ...answer, isError: /^(ERR|UNKNOWN) /.test(answer.reply) };
    } catch (error) {
      return { reply: failureOf(error).message, isError: true };
    }
  };
  const send = (line: string): void => {
    const command = secretCommandPattern.exec(line)?.[0];
    const id = add({ line: command ? `${command} ••••••` : line, inTransaction });
    queue.current = queue.current.then(async () => {
      const show = (outcome: Partial<Exchange>) =>
        setEntries((old) => old.map((entry) => (entry.id === id ? { ...entry, ...outcome } : entry)));
      const outcome = await ask(line);
      show(outcome);
      if (!outcome.needsConsent) return;
      const consent = await new Promise<boolean>((resolve) => {
        decide.current = resolve;
      });
      show({ reply: undefined, needsConsent: false, advice: outcome.reply });
      show(await ask(line, consent));
    });
  };
  /** Returns whether the line has answered a question. Any other line declines, and is the next command. */
  const takeAnswer = (line: string): boolean => {
    if (!decide.current) return false;
    decide.current(/^y(es)?$/i.test(line));
    decide.current = null;
    return /^(y|yes|n|no)$/i.test(line);
  };
  return { entries, send, takeAnswer, selected: selected.current, clear: () => setEntries([]) };
}

/** Command history for the arrow keys. Moving past the newest line restores the unfinished input. */
function useHistory() {
  const { current: history } = useRef({ lines: [] as string[], back: 0, unfinished: '' });
  const remember = (line: string): void => {
    if (line !== history.lines.at(-1) && !secretCommandPattern.test(line)) history.lines.push(line);
    history.back = 0;
  };
  const recall = (event: KeyboardEvent): void => {
    const step = { ArrowUp: 1, ArrowDown: -1 }[event.key];
    if (!step) return;
    event.preventDefault();
    const input = event.currentTarget as HTMLInputElement;
    if (history.back === 0) history.unfinished = input.value;
    history.back = Math.max(0, Math.min(history.lines.length, history.back + step));
    input.value = history.back === 0 ? history.unfinished : history.lines.at(-history.back)!;
  };
  return { remember, recall };
}

export function ConsoleView(props: Props) {
  const { isShown, inTransaction } = props;
  const { entries, send, takeAnswer, selected, clear } = useConsole(props);
  const { remember, recall } = useHistory();
  const input = useRef<HTMLInputElement>(null);
  const log = useRef<HTMLDivElement>(null);
  useEffect(() => {
    if (isShown) input.current?.focus();
  }, [isShown]);
  const showNewest = (): void => void log.current!.scrollTo(0, log.current!.scrollHeight);
  useLayoutEffect(showNewest, [entries]);
  // Keep the newest line visible when the log is resized, as by a phone's keyboard or the transaction bar.
  useLayoutEffect(() => new ResizeObserver(showNewest).observe(log.current!), []);
  const run = (line: string): void => {
    input.current?.focus();
    if (takeAnswer(line.trim()) || line.trim() === '') return;
    remember(line);
    if (line.trim().toLowerCase() === 'clear') clear();
    else send(line);
  };
  const button = (line: string, label = line) => (
    <button key={line} type="button" onClick={() => run(line)}>
      {label}
    </button>
  );
  const submit = (event: Event): void => {
    event.preventDefault();
    run(input.current!.value);
    input.current!.value = '';
  };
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
      {entries.some(({ needsConsent }) => needsConsent) && (
        <div class="transaction" role="alert">
          <strong>Bypass the table? [y/N]</strong>
          <div class="buttons">
            {button('y', 'Yes')}
            {button('n', 'No')}
          </div>
        </div>
      )}
      {inTransaction && (
        <div class="transaction" role="status">
          <span>
            <strong>A transaction is open.</strong> It takes commands on keys of every type, but no scripts. Its writes
            wait for COMMIT.
          </span>
          <div class="buttons">
            {button('COMMIT', 'Commit')}
            {button('ROLLBACK', 'Roll back')}
          </div>
        </div>
      )}
      <form onSubmit={submit}>
        <input
          {...verbatim}
          ref={input}
          aria-label="Command"
          placeholder={selected === database ? 'Type a command' : `Type a command for database ${selected}`}
          onKeyDown={recall}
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

function Exchange({ entry: { line, reply, tables, advice, isError, inTransaction } }: { readonly entry: Exchange }) {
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
