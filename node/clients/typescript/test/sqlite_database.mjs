// A database for `sqliteStorage`. Node.js 20 has no SQLite, so Python runs each statement.

import { execFileSync } from "node:child_process";

const QUERY = `import json, sqlite3, sys
database = sqlite3.connect(sys.argv[1], isolation_level=None)
database.row_factory = sqlite3.Row
print(json.dumps([dict(row) for row in database.execute(*json.loads(sys.argv[2]))]))`;

/** @param {string} file */
export const sqliteDatabase = (file) => ({
  /** @param {[sql: string, parameters: string[]]} query */
  getAllAsync: async (...query) => JSON.parse(execFileSync("python3", ["-c", QUERY, file, JSON.stringify(query)], { stdio: "pipe", encoding: "utf8" })),
});
