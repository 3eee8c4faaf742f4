/** The first data version with lifetimes of hash fields, functions, events of writes, and commands of Redis 8. */
export const REDIS_7_4_VERSION = 11;
/** The first data version with a resident limit, and so with memory limits above 3 GiB. */
export const ARENA_VERSION = 12;
