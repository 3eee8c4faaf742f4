/**
 * Figure 8 of the Raft paper, on three members: an entry of an older term reaches a majority, and is then overwritten.
 * Random faults almost never end three terms at the right moments. Only scenarios use this fault.
 */
import type { SimNode } from '../../../src/testing/sim/cluster.js';
import type { Stage } from '../stage.js';
import { type FaultKind, type Heal, pollUntil } from './fault.js';
import { bothDirections, cut } from './network.js';

const name = 'short terms';

const commitOf = (node: SimNode): number => Number(node.running?.metrics()?.distributed_commit_index ?? 0);

function endTermsEarly(stage: Stage): Heal | undefined {
  const first = stage.nodes.find((node) => stage.leads(node));
  if (!first) return undefined;
  const others = stage.nodes.filter((node) => node !== first);
  let isOver = false;
  let open: Heal | undefined;
  const isolateOnly = (node: SimNode): void => {
    open?.();
    open = cut(
      stage,
      stage.nodes.filter((peer) => peer !== node).flatMap((peer) => bothDirections(node.host, peer.host)),
    );
  };
  const when = (holds: () => unknown, then: () => void): void => {
    const isDone = () => isOver || Boolean(holds());
    pollUntil(stage, 1, 10_000, isDone, (hasHeld) => hasHeld && !isOver && then());
  };
  const successor = () => others.find((node) => stage.leads(node));

  // The leader collects entries that no other member gets.
  isolateOnly(first);
  when(successor, () => {
    // The first entry of its successor has a later term, and reaches nobody either.
    isolateOnly(successor()!);
    const commit = commitOf(first);
    // The first leader returns, and is cut off again as soon as it commits anything. Then the successor may win.
    when(
      () => stage.leads(first) && commitOf(first) > commit,
      () => {
        stage.count(name);
        isolateOnly(first);
      },
    );
  });
  return () => {
    isOver = true;
    open?.();
  };
}

export const shortTerms: FaultKind = { name, countsItself: true, inject: endTermsEarly };
