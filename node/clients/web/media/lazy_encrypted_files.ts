// Replaces the SDK's encrypted_files.ts in the bundle, to load it on demand. See account/lazy_export.ts.

import type * as real from "../../typescript/src/encrypted_files.ts";
import { loaded } from "../on_demand.js";

const files = () => loaded(import("../../typescript/src/encrypted_files.ts"));

export const encryptFile: typeof real.encryptFile = async (...parameters) => (await files()).encryptFile(...parameters);

export const decryptFile: typeof real.decryptFile = async (...parameters) => (await files()).decryptFile(...parameters);
