import { type Db, defineTable, type Schema, unchecked } from '../../../src/client/client.js';

export interface User {
  id: string;
  email?: string | null | undefined;
  team?: string | undefined;
  score?: number | undefined;
  note?: unknown;
}

export type Row = { id: string; [field: string]: unknown };

const schema = unchecked<User>();
const unique = { email: ['email'] } as const;

/** Three releases of one application. */
export const Plain = defineTable('app/users', { schema });
export const Old = defineTable('app/users', { schema, unique });
export const Users = defineTable('app/users', { schema, unique, indexes: { byTeam: ['team', 'score'] } });

export const schemaOf = <T>(validate: (value: T) => T): Schema<T> => ({
  '~standard': { validate: (value) => ({ value: validate(value as T) }) },
});

export const userOf = (n: number): User => ({ id: `u${n}`, email: `${n}@example.com`, team: `t${n % 3}`, score: n });
export const idsOf = ({ items }: { items: readonly User[] }): string[] => items.map(({ id }) => id);
export const clean = (records: number) => ({ records, missing: 0, extra: 0, invalid: [] });

export async function all<T>(iterable: AsyncIterable<T>): Promise<T[]> {
  const items: T[] = [];
  for await (const item of iterable) items.push(item);
  return items;
}

export const dump = (db: Db) => all(db.list('app/'));
