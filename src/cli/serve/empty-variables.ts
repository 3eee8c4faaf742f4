/** An empty variable counts as unset. It often comes from an incomplete template, so important ones cause a warning. */
import { emptySettingsWarning } from '../../base/empty-settings.js';
import type { NodeOptions } from '../../config/options.js';

type Options = Omit<NodeOptions, 'log'> & { readonly ephemeral: boolean };

/** Says what the node does instead. `args` are those of the command line, whose flags take precedence. */
export function emptyVariableWarnings(options: Options, env: NodeJS.ProcessEnv, args: readonly string[]): string[] {
  const { id, host, port, dataDir, firstNode, ephemeral } = options;
  const choosesCluster = !options.peers && !options.join && !ephemeral;
  const start = id === 1 ? 'starts a cluster of one' : `joins the cluster at ${firstNode}`;
  const membership = choosesCluster && `this node ${start}, unless its data directory already belongs to a cluster`;
  const consequences = {
    id: `this node has the id ${id}`,
    'data-dir': !ephemeral && `this node keeps its data in ${dataDir}`,
    host: `this node listens on ${host}`,
    port: `this node listens on port ${port}`,
    advertise: 'this node takes its address from --peers, or else from --host and --port',
    peers: membership,
    join: membership,
    'first-node': id !== 1 && membership,
    'max-data-version': 'the cluster may raise its data version, after which older releases cannot run',
  };
  return Object.entries(consequences).flatMap(([flag, consequence]) => {
    if (!consequence || args.some((arg) => arg.split('=')[0] === `--${flag}`)) return [];
    return emptySettingsWarning(env, [`DISTRIBUTED_${flag.replaceAll('-', '_').toUpperCase()}`], consequence) ?? [];
  });
}
