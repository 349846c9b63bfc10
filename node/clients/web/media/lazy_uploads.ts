// Replaces the SDK's app/uploads.ts in the bundle, to load it on demand. See account/lazy_export.ts.

import type * as real from "../../typescript/src/app/uploads.ts";
import { loaded } from "../on_demand.js";

export const upload: typeof real.upload = async (...parameters) =>
  (await loaded(import("../../typescript/src/app/uploads.ts"))).upload(...parameters);
