/** Opens one moment of an archive for `backup verify`, `backup restore` and `export --from`. */

import { dateOf } from '../../core/replica/backup/file.js';
import { dateText } from '../../shared/env/date-text.js';
import { type History, listHistories } from './catalog.js';
import { checkChoice, describeHistory } from './histories.js';
import type { Archive } from './objects.js';
import { type Plan, planFor, selectHistories, type Target } from './plan.js';
import { type ArchivedState, stateAt } from './state-at.js';

/**
 * Chooses and restores the state for `target`. `notify` receives messages about what was chosen or skipped. Rejects
 * with CliError or NodeError.
 */
export async function openMoment(
  archive: Archive,
  target: Target,
  notify: (text: string) => void,
): Promise<ArchivedState> {
  const { storage } = archive;
  const all = await listHistories(storage);
  const histories = selectHistories(storage, all, target.cluster);
  const listOtherHistories = (chosen?: History): void => {
    for (const other of all.length > 1 ? all : [])
      if (other !== chosen)
        notify(`the archive ${chosen ? 'also ' : ''}holds ${describeHistory(other)}; --cluster selects it`);
  };
  let plan: Plan;
  try {
    plan = planFor(storage, histories, target);
  } catch (error) {
    // List the other histories before failing, because the operator may want to restore one of them instead.
    listOtherHistories();
    throw error;
  }
  const chosen = histories.find(({ cluster }) => cluster === plan.run.cluster)!;
  listOtherHistories(chosen);
  await checkChoice(archive, chosen, histories);
  const state = await stateAt(archive, plan, notify);
  const { header, endMs } = state;
  const moment = `${dateOf(header)}, after entry ${header.state.applied} of cluster ${header.cluster}`;
  notify(`chose ${moment}; the archive goes on to ${dateText(endMs)}`);
  return state;
}
