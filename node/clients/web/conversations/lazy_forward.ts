// Replaces the SDK's forward.ts in the bundle, to load it with the panels. See account/lazy_export.ts.

import type * as real from "../../typescript/src/forward.ts";

export const forwardedContent: typeof real.forwardedContent = async (...parameters) =>
  (await import("../panels.js")).forwardedContent(...parameters);
