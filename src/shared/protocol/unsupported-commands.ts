/**
 * The commands of Redis 7.0 to 8.8, Sentinel and Valkey 9.1 that nodes do not implement. An ACL rule may deny them, so
 * that the rules which harden a Redis server apply unchanged.
 */

const commands = `bgrewriteaof bgsave clusterscan commandlog debug delifeq digest failover hotkeys increx lastsave lolwut
  migrate pfdebug pfselftest psync replconf replicaof save shutdown slaveof sync trimslots xcfgset xidmprecord xnack
  arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop arring
  arscan arseek arset vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim`;

const subcommands = {
  acl: 'dryrun load save',
  client: 'capa import-source pause unpause',
  cluster: `addslots addslotsrange bumpepoch cancelslotmigrations count-failure-reports countkeysinslot delslots
    delslotsrange failover flushslot flushslots forget getkeysinslot getslotmigrations links meet migrateslots migration
    myshardid replicas replicate reset saveconfig set-config-epoch setslot slaves slot-stats syncslots`,
  command: 'getkeysandflags',
  commandlog: 'get help len reset',
  config: 'rewrite',
  hotkeys: 'get help reset start stop',
  latency: 'doctor graph histogram history',
  memory: 'doctor malloc-stats purge',
  module: 'load loadex unload',
  script: 'debug',
  sentinel: `ckquorum config debug failover flushconfig info-cache is-master-down-by-addr monitor myid pending-scripts
    remove reset set simulate-failure`,
};

const split = (text: string): string[] => text.split(/\s+/);

const names: ReadonlySet<string> = new Set([
  ...split(commands),
  ...Object.entries(subcommands).flatMap(([parent, list]) => split(list).map((name) => `${parent}|${name}`)),
]);

/** The commands of the modules that come with Redis 8 are recognized by their prefixes. */
const moduleCommand = /^(bf|cf|cms|ft|json|tdigest|topk|ts)\.[a-z_]{1,32}$/;

/** Whether a command is known but not implemented. `name` is in lower case, such as `debug` or `config|rewrite`. */
export const isUnsupportedCommand = (name: string): boolean => names.has(name) || moduleCommand.test(name);
