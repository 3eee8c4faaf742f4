/** The channels of Redis Sentinel. Its clients trust what they hear there, so only the node itself may publish. */

/** The message is `name old-host old-port new-host new-port`. */
export const SWITCH_MASTER = '+switch-master';

/**
 * The message is `slave host:port host port @ name master-host master-port`. Sentinel sends it for the old master after
 * a switch. node-redis depends on that, because it subscribes to `SWITCH_MASTER` without the plus.
 */
export const NEW_REPLICA = '+slave';

/** The channels and patterns that clients for Sentinel subscribe to, or act on. */
export const sentinelChannels: ReadonlySet<string> = new Set([
  SWITCH_MASTER,
  // node-redis
  ...['switch-master', '[-+]sdown', '[-+]odown', NEW_REPLICA, '+sentinel', '+slave-reconf-done'],
  // go-redis
  '+replica-reconf-done',
  // Lettuce picks these from all channels.
  ...['+sdown', '-sdown', '+odown', '-odown', '+elected-leader', '+reset-master', '+convert-to-slave', '+role-change'],
  ...['fix-slave-config', 'failover-end', 'failover-end-for-timeout'],
]);

/** The error for publishing to a reserved channel, or undefined if the channel is not reserved. */
export function reservedChannelError(channel: string): string | undefined {
  return sentinelChannels.has(channel)
    ? `ERR the channel '${channel}' is reserved for Sentinel events; publish to another channel`
    : undefined;
}

/** Clients split the message of `SWITCH_MASTER` at blanks, so a name has none. */
export const isMasterName = (name: unknown): boolean => typeof name === 'string' && /^[!-~]{1,128}$/.test(name);
export const masterNameForm = 'a name of 1 to 128 ASCII characters without blanks, such as mymaster';
