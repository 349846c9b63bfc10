// A real OpenID provider on loopback, with minimal pages for login and logout.

import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import Provider, { type Configuration } from "oidc-provider";

export const DISPLAY_NAME = "Dana <b>Ødegård</b>";
/** A client that requests this resource gets access tokens that are JWTs with it as their audience. */
export const RESOURCE = "urn:example:chat";

const html = (body: string) => `<!doctype html><link rel="icon" href="data:,">${body}`;

/** `redirectUrls` has the URL of each public client. Every login is that of one user. */
export async function startProvider(redirectUrls: Record<string, string>) {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const state = { refreshes: 0, revocations: 0, isDisabled: false };
  const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const configuration: Configuration = {
    clients: Object.entries(redirectUrls).map(([id, url]) => ({
      client_id: id,
      token_endpoint_auth_method: "none",
      id_token_signed_response_alg: "ES256",
      grant_types: ["authorization_code", "refresh_token"],
      redirect_uris: [url],
      post_logout_redirect_uris: [url],
    })),
    jwks: { keys: [privateKey.export({ format: "jwk" })] },
    cookies: { keys: ["for tests"], long: { sameSite: "lax" } },
    claims: { openid: ["sub"], profile: ["name"] },
    pkce: { required: () => true },
    ttl: { AccessToken: 3600, Grant: 3600, IdToken: 3600, Interaction: 3600, RefreshToken: 3600, Session: 3600 },
    clientBasedCORS: () => true,
    findAccount: (_, sub) =>
      state.isDisabled ? undefined : { accountId: sub, claims: () => ({ sub, name: DISPLAY_NAME }) },
    renderError(context, { error }) {
      context.body = html(`<h1>${error}</h1>`);
    },
    features: {
      devInteractions: { enabled: false },
      resourceIndicators: {
        useGrantedResource: () => true,
        getResourceServerInfo: () => ({ scope: "", accessTokenFormat: "jwt", jwt: { sign: { alg: "ES256" } } }),
      },
      revocation: { enabled: true },
      rpInitiatedLogout: {
        logoutSource(context, form) {
          context.body = html(`${form}<button form="op.logoutForm" name="logout" value="yes">End session</button>`);
        },
      },
    },
  };
  const provider = new Provider(issuer, configuration);
  provider.on("refresh_token.consumed", () => state.refreshes++);
  provider.on("refresh_token.destroyed", () => state.revocations++);
  provider.use(async (context, next) => {
    if (!context.path.startsWith("/interaction/")) return next();
    const { params, session } = await provider.interactionDetails(context.req, context.res);
    if (context.method === "GET") {
      context.body = html(`<form method="post"><button>${session ? "Continue" : "Authenticate"}</button></form>`);
      return;
    }
    const login = { accountId: "user|17" };
    const grant = new provider.Grant({ ...login, clientId: String(params.client_id) });
    grant.addOIDCScope(String(params.scope));
    context.redirect(
      await provider.interactionResult(context.req, context.res, { login, consent: { grantId: await grant.save() } }),
    );
  });
  server.on("request", provider.callback());
  return { issuer, state, stop: () => server.close().closeAllConnections() };
}
