// Replaces the SDK's sign_on.ts in the bundle. A page with a sign-on has loaded it before any logout.

import type * as real from "../../typescript/src/sign_on.ts";

export const endSignOn: typeof real.endSignOn = async (...parameters) =>
  (await import("../../typescript/src/sign_on.ts")).endSignOn(...parameters);
