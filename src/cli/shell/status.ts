/** LEADER, MEMBERS and STATUS on a terminal. Each shows a part of the node's reply to STATUS. */
import { withInvocation } from '../../apps/terminal/call.js';
import { printable } from '../../apps/terminal/report.js';
import { pluralize } from '../../apps/transfer/streams.js';
import type { NodeStatus } from '../../node/server/clients/status.js';
import { memberWarnings } from '../../shared/base/member-warnings.js';
import { formatBytes } from '../../shared/base/sizes.js';
import { shortagesOf } from '../../shared/protocol/shortage.js';
import { table, type View, wrap } from '../display/layout.js';
import { replyLines } from './reply.js';

const statusPattern = /^\s*(?:leader|members|status|status\s+(all))\s*$/i;

export const showsStatus = (line: string): boolean => statusPattern.test(line);

/** Lays out the reply to the STATUS that was sent for `line`. */
export function statusLines(line: string, reply: string, view: View): string[] {
  if (statusPattern.exec(line)![1] || !reply.startsWith('{')) return replyLines('STATUS', reply, view);
  const status = JSON.parse(reply) as NodeStatus;
  const name = line.trim().toUpperCase();
  if (name === 'LEADER') return wrap(printable(leaderText(status)), view.width);
  if (name === 'STATUS') return summaryLines(status, view);
  const roleOf = (id: number, isVoter: boolean) => (id === status.leader ? 'leader' : isVoter ? 'voter' : 'learner');
  const members = status.members.map(({ id, address, voter }) => ({ id, address, role: roleOf(id, voter) }));
  const note = status.leader === null ? wrap(printable(leaderText(status)), view.width) : [];
  return [...replyLines(name, JSON.stringify(members), view), ...note];
}

function leaderText({ id, leader, members, term }: NodeStatus): string {
  if (leader === null) return `node ${id} reaches no leader; a majority of the voters must run and reach each other`;
  const address = members.find((member) => member.id === leader)?.address;
  return `node ${leader}${address ? ` at ${address}` : ''}, in term ${term}`;
}

function summaryLines(status: NodeStatus, view: View): string[] {
  const { id, role, release, members, keys, revision, memory } = status;
  const voters = members.filter(({ voter }) => voter).length;
  const fields = [
    ['leader', leaderText(status)],
    ['this node', `node ${id}, ${role}, release ${release}`],
    ['members', `${members.length}, with ${pluralize(voters, 'voter')}`],
    ['data', `${pluralize(keys, 'key')}, at revision ${revision}`],
    ['memory', `${formatBytes(memory.logical)} of ${formatBytes(memory.limit)}`],
  ];
  const rows = fields.map(([name, text]) => [{ text: name!, style: 'cyan' as const }, { text: printable(text!) }]);
  const warnings = [...memberWarnings([status]), ...shortagesOf([status]).map(({ text }) => text)];
  const painted = (style: 'yellow' | 'dim', text: string) =>
    wrap(printable(withInvocation(text)), view.width).map((line) => view.paint(style, line));
  return [
    ...table([], rows, view),
    ...warnings.flatMap((text) => painted('yellow', text)),
    ...painted('dim', 'STATUS ALL shows every field. To check all nodes, run in a shell: distributed status'),
  ];
}
