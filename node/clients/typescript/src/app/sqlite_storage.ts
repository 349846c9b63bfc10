// A storage in one SQLite table, for React Native.

import type { AppStorage } from "./storage.ts";

/** The part of expo-sqlite's `SQLiteDatabase` that the storage uses. */
export interface SqliteDatabase {
  /** Runs one statement, and resolves to its rows as objects. */
  getAllAsync(sql: string, parameters: string[]): Promise<unknown[]>;
}

const SETUP = [
  // Erased messages must not stay in free pages.
  "PRAGMA secure_delete = ON",
  "PRAGMA synchronous = FULL",
  // On Apple's systems, only this flushes the drive's cache.
  "PRAGMA fullfsync = ON",
  "CREATE TABLE IF NOT EXISTS timcluster (key TEXT PRIMARY KEY NOT NULL, value TEXT)",
  `CREATE TRIGGER IF NOT EXISTS timcluster_delete AFTER INSERT ON timcluster WHEN new.value IS NULL
   BEGIN DELETE FROM timcluster WHERE key = new.key; END`,
];
const READ = "SELECT key, value FROM timcluster WHERE key >= ? AND key < ?";
/** One statement is atomic without a transaction, which the connection's other queries would join. */
const WRITE = `INSERT OR REPLACE INTO timcluster
  SELECT json_extract(value, '$[0]'), json_extract(value, '$[1]') FROM json_each(?)`;

/** Returns a storage in the table `timcluster`, which it creates. Use one database per account. */
export function sqliteStorage(database: SqliteDatabase): AppStorage {
  if (!database?.getAllAsync) throw new TypeError("pass an open database, such as await openDatabaseAsync(name)");
  let isSetUp = false;
  async function query(sql: string, ...parameters: string[]) {
    if (!isSetUp) for (const statement of SETUP) await database.getAllAsync(statement, []);
    isSetUp = true;
    return (await database.getAllAsync(sql, parameters)) as { key: string; value: string }[];
  }
  return {
    read: async (prefix) => (await query(READ, prefix, `${prefix}\x7f`)).map(({ key, value }) => [key, value]),
    write: async (changes) => void (await query(WRITE, JSON.stringify(changes))),
  };
}
