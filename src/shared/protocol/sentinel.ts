/** The channels of Redis Sentinel. Its clients trust what they hear there, so only the node itself may publish. */

/** The failover channel. Its messages are `name old-host old-port new-host new-port`. */
export const SWITCH_MASTER = '+switch-master';

/**
 * A channel whose messages are `slave host:port host port @ name master-host master-port`. Sentinel announces the old
 * master here after a failover. node-redis relies on this, because it omits the `+` from `SWITCH_MASTER`.
 */
export const NEW_REPLICA = '+slave';

/** The channels and patterns that clients for Sentinel subscribe to, or act on. */
export const sentinelChannels: ReadonlySet<string> = new Set([
  SWITCH_MASTER,
  // node-redis
  ...['switch-master', '[-+]sdown', '[-+]odown', NEW_REPLICA, '+sentinel', '+slave-reconf-done'],
  // go-redis
  '+replica-reconf-done',
  // Lettuce subscribes to all channels, and reacts to these.
  ...['+sdown', '-sdown', '+odown', '-odown', '+elected-leader', '+reset-master', '+convert-to-slave', '+role-change'],
  ...['fix-slave-config', 'failover-end', 'failover-end-for-timeout'],
]);

/** The error for publishing to a reserved channel, or undefined if the channel is not reserved. */
export function reservedChannelError(channel: string): string | undefined {
  return sentinelChannels.has(channel)
    ? `ERR the channel '${channel}' is reserved for Sentinel events; publish to another channel`
    : undefined;
}

/** Whether a master name is valid. Spaces are not allowed, because clients split `SWITCH_MASTER` messages on them. */
export const isMasterName = (name: unknown): boolean => typeof name === 'string' && /^[!-~]{1,128}$/.test(name);
export const masterNameForm = 'a name of 1 to 128 ASCII characters without blanks, such as mymaster';
