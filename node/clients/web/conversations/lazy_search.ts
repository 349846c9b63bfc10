// Replaces the SDK's search.ts in the bundle, to load it on demand. See account/lazy_export.ts.

import type * as real from "../../typescript/src/search.ts";
import { loaded } from "../on_demand.js";

export const search: typeof real.search = async (...parameters) =>
  (await loaded(import("../../typescript/src/search.ts"))).search(...parameters);
