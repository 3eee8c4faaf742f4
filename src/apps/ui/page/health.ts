/** The state of members and cluster, in words. */
import type { Cluster, Member } from '../api.js';
import type { Live } from './connection.js';
import { counted } from './format.js';

export type Condition = 'leader' | 'member' | 'frozen' | 'down';

/** Classifies a member. Its process state takes precedence, as it shows a kill or freeze before polls fail. */
export function conditionOf({ id, process, status }: Member, { leader }: Cluster): Condition {
  if (process === 'frozen') return 'frozen';
  if (process === 'killed' || !status) return 'down';
  return id === leader ? 'leader' : 'member';
}

export const isUp = (member: Member): boolean =>
  member.status !== undefined && (member.process ?? 'running') === 'running';

export const roleOf = ({ process = 'running', status }: Member): string =>
  process === 'running' ? (status?.role ?? 'no answer') : process;

export const leaderOf = (cluster: Cluster): Member | undefined =>
  cluster.members.find((member) => conditionOf(member, cluster) === 'leader');

export interface Health {
  readonly tone: 'good' | 'warn' | 'bad' | 'muted';
  readonly word: string;
  readonly headline: string;
  readonly detail: string;
}

function describeAbsence(member: Member): string {
  const { id, process = 'running' } = member;
  return `Node ${id} ${{ running: 'does not answer', frozen: 'is frozen', killed: 'was killed' }[process]}.`;
}

export function healthOf({ connection, cluster }: Live): Health {
  if (connection === 'lost')
    return { tone: 'bad', word: 'Offline', headline: 'Not connected', detail: 'This is the last known state.' };
  if (cluster.members.length === 0)
    return cluster.problem === undefined
      ? { tone: 'muted', word: 'Connecting', headline: 'Connecting…', detail: 'Looking for the members.' }
      : { tone: 'bad', word: 'No cluster', headline: 'The cluster cannot be shown', detail: cluster.problem };
  const voters = cluster.members.filter(({ voter }) => voter);
  const upVoterCount = voters.filter(isUp).length;
  const downMembers = cluster.members.filter((member) => !isUp(member));
  const withAbsences = (sentence: string): string => [...downMembers.map(describeAbsence), sentence].join(' ');
  const majority = Math.floor(voters.length / 2) + 1;
  const leader = leaderOf(cluster);
  if (upVoterCount < majority) {
    const majorityText = `Reads and writes wait until ${majority} of ${counted(voters.length, 'voter')} answer.`;
    const detail = upVoterCount === 0 && cluster.problem !== undefined ? cluster.problem : withAbsences(majorityText);
    return { tone: 'bad', word: 'No majority', headline: 'No majority', detail };
  }
  if (!leader)
    return { tone: 'warn', word: 'Electing', headline: 'Electing a leader…', detail: withAbsences('Writes wait.') };
  const headline = `Node ${leader.id} leads in term ${leader.status?.term}`;
  const [shortage] = cluster.shortages ?? [];
  if (shortage && (shortage.refusesWrites || downMembers.length === 0)) {
    const tone = shortage.refusesWrites ? 'bad' : 'warn';
    return {
      tone,
      word: shortage.title,
      headline,
      detail: shortage.refusesWrites ? withAbsences('Reads and deletions work.') : 'Every member answers.',
    };
  }
  if (downMembers.length > 0) {
    const detail = withAbsences(`${upVoterCount} of ${voters.length} voters are a majority, so the cluster serves.`);
    return { tone: 'warn', word: 'Degraded', headline, detail };
  }
  if (cluster.memberWarnings?.length)
    return { tone: 'warn', word: 'Degraded', headline, detail: 'A member is slow or cut off, but the cluster serves.' };
  const releases = new Set(cluster.members.map(({ status }) => status?.release));
  if (releases.size > 1) {
    const detail = `The members run different releases: ${[...releases].join(', ')}. Upgrade the older ones.`;
    return { tone: 'warn', word: 'Upgrading', headline, detail };
  }
  const spareVoters = upVoterCount - majority;
  const toleranceText =
    spareVoters === 0 ? 'needs every voter' : `survives the loss of ${counted(spareVoters, 'node')}`;
  return { tone: 'good', word: 'Healthy', headline, detail: `Every member answers. The cluster ${toleranceText}.` };
}
