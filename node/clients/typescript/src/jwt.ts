// Reads the expiry of a JWT. Only the server verifies it.

import { fromBase64, fromUtf8 } from "./platform.ts";

/** A token must outlast its login. */
const MARGIN_MS = 5000;

/**
 * Returns when to replace a token that has just been received, on this device's clock. That clock may be behind the
 * issuer's, so the token's lifetime is a limit too. Other tokens than JWTs last until the server refuses them.
 */
export function renewalTime(token: string): number {
  try {
    const [, payload = ""] = token.split(".");
    const { exp, iat = 0 } = JSON.parse(fromUtf8(fromBase64(payload.replace(/-/g, "+").replace(/_/g, "/"))));
    return Math.min(exp * 1000, Date.now() + (exp - iat) * 1000) - MARGIN_MS || Infinity;
  } catch {
    return Infinity;
  }
}
