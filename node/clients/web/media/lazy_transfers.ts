// Replaces the SDK's transfers.ts in the bundle, to load it on demand. See account/lazy_export.ts.

import type * as real from "../../typescript/src/transfers.ts";
import { loaded } from "../on_demand.js";

const transfers = () => loaded(import("../../typescript/src/transfers.ts"));

export const get: typeof real.get = async (...parameters) => (await transfers()).get(...parameters);

export const put: typeof real.put = async (...parameters) => (await transfers()).put(...parameters);
