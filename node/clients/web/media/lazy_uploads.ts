// Replaces the SDK's app/uploads.ts in the bundle, to load it on demand. See account/lazy_export.ts.

import type * as real from "../../typescript/src/app/uploads.ts";
import { loaded } from "../on_demand.js";

const uploads = () => loaded(import("../../typescript/src/app/uploads.ts"));

/** Call it before a file is queued. A browser does not retry a failed import, so an outage would otherwise fail the upload. */
export const prepareUploads = () => void uploads().catch(() => {});

export const upload: typeof real.upload = async (...parameters) => (await uploads()).upload(...parameters);
