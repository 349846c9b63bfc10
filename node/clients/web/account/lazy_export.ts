// Replaces the SDK's export.ts in the bundle, to load it on demand. The SDK cannot: service workers forbid `import()`.

import type * as real from "../../typescript/src/export.ts";

export async function* exportLines(...parameters: Parameters<typeof real.exportLines>): AsyncGenerator<string> {
  yield* (await import("../../typescript/src/export.ts")).exportLines(...parameters);
}
