/** The subcommands of CLIENT that set and show how a client tracks keys (tracking.ts). */

import { OneShot } from '../../../core/store/store.js';
import { notInteger, syntaxError } from '../../../execution/commands/arguments.js';
import { isLong } from '../../../execution/commands/long-names.js';
import { Elements, Failure, Fields, ok, type Reply } from '../../../execution/commands/replies/reply.js';
import { integerIn } from '../../../execution/commands/table/lookup.js';
import type { Client } from '../../../execution/executor/client.js';
import type { Request, Subcommands } from '../commands/handler.js';
import type { TrackingMode } from './tracking.js';

const maxPrefixes = 1_000;
/** The tracking options, in the order in which CLIENT TRACKINGINFO lists them. */
const trackingFlags = ['bcast', 'optin', 'optout', 'noloop'] as const;

const noRedirectTargetError = new Failure(
  'ERR The client ID you want redirect to does not exist on this node; connect both clients to the same node, as the same user',
);
const cannotSwitch = (what: string): Failure =>
  new Failure(
    `ERR You can't switch ${what} before disabling tracking for this client, and then re-enabling it with a different mode.`,
  );

/** Finds the REDIRECT target. Clients of other users are treated as nonexistent. */
function targetOf({ node, client }: Request, arg: string): Client | Failure {
  const id = integerIn(arg);
  if (id === undefined) return notInteger;
  const target = [...node.connections.clients()].find((one) => one.id === id && one.protocol === 'resp');
  if (target?.identity.user !== client.identity.user) return noRedirectTargetError;
  return target.isStreaming ? new Failure('TRYAGAIN that client is receiving a long reply; nothing was done') : target;
}

function parseTrackingMode(request: Request): TrackingMode | Failure {
  const { args } = request;
  const flags = { bcast: false, optin: false, optout: false, noloop: false };
  const prefixes: string[] = [];
  let redirect: Client | undefined;
  for (let at = 3; at < args.length; at++) {
    const name = args[at]!.toLowerCase();
    const flag = trackingFlags.find((one) => one === name);
    if (flag) flags[flag] = true;
    else if (at + 1 === args.length) return syntaxError;
    else if (name === 'prefix') prefixes.push(args[++at]!);
    else if (name !== 'redirect') return syntaxError;
    else if (redirect) return new Failure('ERR A client can only redirect to a single other client');
    else {
      const target = targetOf(request, args[++at]!);
      if (target instanceof Failure) return target;
      redirect = target;
    }
  }
  return { ...flags, redirect, prefixes: flags.bcast && prefixes.length === 0 ? [''] : prefixes };
}

function conflictOf({ bcast, optin, optout, prefixes }: TrackingMode, oldMode?: TrackingMode): Failure | undefined {
  if (!bcast && prefixes.length > 0) return new Failure('ERR PREFIX option requires BCAST mode to be enabled');
  if (oldMode && oldMode.bcast !== bcast) return cannotSwitch('BCAST mode on/off');
  if (bcast && (optin || optout)) return new Failure('ERR OPTIN and OPTOUT are not compatible with BCAST');
  if (optin && optout) return new Failure("ERR You can't specify both OPTIN mode and OPTOUT mode");
  if ((optin && oldMode?.optout) || (optout && oldMode?.optin)) return cannotSwitch('OPTIN/OPTOUT mode');
  if (prefixes.length + (oldMode?.prefixes.length ?? 0) <= maxPrefixes && !prefixes.some(isLong)) return undefined;
  return new Failure(`ERR a client may track ${maxPrefixes} prefixes of less than 16 KiB; use shorter ones`);
}

function tracking(request: Request): Reply {
  const { node, client, args } = request;
  const mode = parseTrackingMode(request);
  if (mode instanceof Failure) return mode;
  if (/^off$/i.test(args[2]!)) {
    node.tracking.forget(client);
    return ok;
  }
  if (!/^on$/i.test(args[2]!)) return syntaxError;
  if (client.protocol === 'line') return new Failure('ERR CLIENT TRACKING needs RESP; use a Redis client');
  const oldMode = node.tracking.modeOf(client);
  const conflict = conflictOf(mode, oldMode);
  if (conflict) return conflict;
  node.tracking.begin(client, {
    ...mode,
    prefixes: [...new Set(mode.prefixes.concat(oldMode?.prefixes ?? []))].sort(),
  });
  if (request.isInExec && (!oldMode || oldMode.optin || oldMode.optout)) node.tracking.beganInExec(client);
  return ok;
}

function caching({ node, client, args, isInExec }: Request): Reply {
  const mode = node.tracking.modeOf(client);
  if (!mode)
    return new Failure(
      'ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled',
    );
  const answer = args[2]!.toUpperCase();
  if (answer !== 'YES' && answer !== 'NO') return syntaxError;
  const [isValidInMode, requiredMode] = answer === 'YES' ? [mode.optin, 'OPTIN'] : [mode.optout, 'OPTOUT'];
  if (!isValidInMode)
    return new Failure(`ERR CLIENT CACHING ${answer} is only valid when tracking is enabled in ${requiredMode} mode.`);
  if (!isInExec) armCaching(client);
  return ok;
}

export function armCaching(client: Client): void {
  client.hasSentCaching = true;
  client.newOneShots |= OneShot.caching;
}

/** Handles a queued CLIENT CACHING. An EXEC runs its reads first, so YES applies to all of them, and NO is ignored. */
export function noteQueued({ node, client }: Request, command: readonly string[]): void {
  const isCachingYes = command.length === 3 && /^client caching yes$/i.test(command.join(' '));
  if (isCachingYes && node.tracking.modeOf(client)?.optin) armCaching(client);
}

/** The id of the client that receives the invalidations: 0 without REDIRECT, and -1 if tracking is off. */
export function redirectOf({ node, client }: Pick<Request, 'node' | 'client'>): number {
  return client.isTracking ? (node.tracking.modeOf(client)!.redirect?.id ?? 0) : -1;
}

function trackingInfo({ node, client }: Request): Reply {
  const mode = node.tracking.modeOf(client);
  const flags = [mode ? 'on' : 'off', ...trackingFlags.filter((name) => mode?.[name])];
  if (client.hasSentCaching && (mode?.optin || mode?.optout))
    flags.splice(2, 0, mode.optin ? 'caching-yes' : 'caching-no');
  if (mode?.isBroken) flags.push('broken_redirect');
  return new Fields([
    ['flags', new Elements(flags)],
    ['redirect', redirectOf({ node, client })],
    ['prefixes', mode?.prefixes ?? []],
  ]);
}

export const trackingCommands: Subcommands = { tracking, caching, getredir: redirectOf, trackinginfo: trackingInfo };
