// The OpenID Connect provider: the authorization code flow with PKCE, refresh and logout. Loaded on demand.
//
// The node verifies the token. The checks here name a wrong setting, which the node's refusal does not reveal.

import { jwtDecode } from "jwt-decode";
import { ErrorResponse, OidcClient, WebStorageStateStore } from "oidc-client-ts";
import { describe } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { jwtSetting } from "../shared/server.js";
import { randomText } from "../shared/storage.js";

/** @import { SigninResponse } from "oidc-client-ts" */
/** @import { SignOnSettings } from "../shared/server.js" */
/** @import { Grant } from "../shared/storage.js" */

const TIMEOUT_SECONDS = 8;
/** The settings that OAuth errors point to. */
const SETTINGS = new Map([
  ["invalid_client", "client_id"],
  ["unauthorized_client", "client_id"],
  ["invalid_scope", "scope"],
  ["invalid_request", "parameters"],
  ["invalid_target", "parameters"],
  ["invalid_redirect_uri", "redirect_url"],
  ["redirect_uri_mismatch", "redirect_url"],
]);

/** @type {(text: string, key: string) => Error} */
const wrong = (text, key) => new Error(t`${text} An administrator should check ${jwtSetting(key)}.`);

/** An opaque token has none. @param {string} token */
function claimsOf(token) {
  try {
    return jwtDecode(token);
  } catch {
    return {};
  }
}

/** @param {unknown} error */
function explain(error) {
  const reason =
    error instanceof ErrorResponse
      ? [error.error, error.error_description].filter(Boolean).join(": ")
      : describe(error);
  const text = t`Single sign-on failed (${reason}).`;
  // Providers answer a browser only for the origins of a public client's redirect URLs.
  if (error instanceof TypeError)
    return wrong(t`${text} The provider may not allow requests from this page.`, "sign_on.client_id");
  const key = error instanceof ErrorResponse && SETTINGS.get(error.error ?? "");
  return key ? wrong(text, `sign_on.${key}`) : new Error(text);
}

export class Provider {
  #settings;
  #client;

  /** @param {SignOnSettings} settings */
  constructor(settings) {
    this.#settings = settings;
    this.#client = new OidcClient({
      authority: settings.issuer,
      client_id: settings.clientId,
      redirect_uri: settings.redirectUrl,
      post_logout_redirect_uri: settings.redirectUrl,
      scope: settings.scope,
      requestTimeoutInSeconds: TIMEOUT_SECONDS,
      revokeTokenAdditionalContentTypes: ["text/plain"],
      stateStore: new WebStorageStateStore({ prefix: "tim.oidc.", store: sessionStorage }),
    });
  }

  /** Returns the URL of the provider's login page. @param {unknown} state It stays in the browser, and `finish` returns it. */
  async begin(state) {
    const { issuer, redirectUrl, parameters } = this.#settings;
    const [page, target] = [location, new URL(redirectUrl)].map(({ origin, pathname }) => origin + pathname);
    if (page !== target)
      throw wrong(
        t`This page is at ${String(page)}, but single sign-on returns to ${redirectUrl}.`,
        "sign_on.redirect_url",
      );
    const metadata = await this.#client.metadataService.getMetadata().catch((error) => {
      throw wrong(t`No OpenID provider responds at ${issuer} (${describe(error)}).`, "issuer");
    });
    this.#checkIssuer(metadata.issuer);
    const { token_endpoint: endpoint = "" } = metadata;
    if (!this.#mayCall(endpoint)) throw wrong(t`This page may not call ${endpoint}.`, "sign_on.extra_origins");
    await this.#client.clearStaleState();
    const extraQueryParams = Object.fromEntries(new URLSearchParams(parameters));
    return (await this.#client.createSigninRequest({ state, nonce: randomText(32), extraQueryParams })).url;
  }

  /** Exchanges the code in the URL that the provider has redirected to. @param {string} url */
  async finish(url) {
    const response = await this.#client.processSigninResponse(url).catch((error) => Promise.reject(explain(error)));
    const grant = this.#grantOf(response);
    return {
      grant,
      subject: response.profile.sub,
      displayName: await this.#displayName(response),
      state: response.userState,
    };
  }

  /** Resolves to nothing if the provider has ended the session, and rejects during an outage. @param {Grant} grant */
  async refresh({ refreshToken, idToken }) {
    if (!refreshToken) return undefined;
    const profile = /** @type {SigninResponse["profile"]} */ (claimsOf(idToken));
    const state = { refresh_token: refreshToken, id_token: idToken, session_state: null, profile };
    const response = await this.#client.useRefreshToken({ state, timeoutInSeconds: TIMEOUT_SECONDS }).catch((error) => {
      if (!(error instanceof ErrorResponse) || /server_error|unavailable|too_many/.test(error.error ?? "")) throw error;
    });
    return response ? { ...this.#grantOf(response), refreshToken: response.refresh_token ?? refreshToken } : undefined;
  }

  /** Revokes the refresh token, and returns the URL of the provider's logout page if it has one. @param {Grant} grant */
  async end({ refreshToken, idToken }) {
    const metadata = await this.#client.metadataService.getMetadata();
    if (refreshToken && metadata.revocation_endpoint) {
      // Some providers do not let a browser revoke. Their logout must still happen.
      await this.#client.revokeToken(refreshToken, "refresh_token").catch(console.warn);
    }
    return metadata.end_session_endpoint && (await this.#client.createSignoutRequest({ id_token_hint: idToken })).url;
  }

  /** @param {string} url */
  #mayCall(url) {
    const { origin } = new URL(url, location.href);
    return [location.origin, ...this.#settings.origins].some((allowed) => new URL(allowed).origin === origin);
  }

  #checkIssuer(found = "") {
    const { issuer } = this.#settings;
    if (found !== issuer) throw wrong(t`The provider's issuer is "${found}", not "${issuer}".`, "issuer");
  }

  /** Chooses the token that has the node's audience. @param {SigninResponse} response @returns {Grant} */
  #grantOf({ id_token: idToken = "", access_token: accessToken, refresh_token: refreshToken }) {
    const { issuer, clientId, tenant, audience } = this.#settings;
    /** @param {string} token */
    const audiences = (token) => [claimsOf(token).aud ?? []].flat();
    const token = [idToken, accessToken].find((each) => audiences(each).includes(audience));
    if (!token) {
      const found = [idToken, accessToken].flatMap(audiences).join(", ");
      throw wrong(t`The provider's tokens are for "${found}", not "${audience}".`, "audience");
    }
    const { iss, exp = 0, iat = Date.now() / 1000 } = claimsOf(token);
    this.#checkIssuer(iss);
    // This computer's clock may be wrong.
    return { issuer, clientId, tenant, token, expiresAt: Date.now() + (exp - iat) * 1000, idToken, refreshToken };
  }

  /** @param {SigninResponse} response */
  async #displayName({ profile, access_token: accessToken }) {
    const { nameClaim } = this.#settings;
    const url = !profile[nameClaim] && (await this.#client.metadataService.getMetadata()).userinfo_endpoint;
    const request = {
      headers: { authorization: `Bearer ${accessToken}` },
      signal: AbortSignal.timeout(TIMEOUT_SECONDS * 1000),
    };
    // The library would fail the login if this request fails.
    const info =
      url &&
      (await fetch(url, request)
        .then((response) => response.json())
        .catch(console.warn));
    const name = (info?.sub === profile.sub ? info : profile)[nameClaim];
    return typeof name === "string" ? name.trim() : "";
  }
}
