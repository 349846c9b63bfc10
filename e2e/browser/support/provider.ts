// A real OpenID provider on loopback, with minimal pages for login and logout.

import { generateKeyPairSync, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import Provider, { type ClientMetadata, type Configuration, interactionPolicy } from "oidc-provider";

export interface ProviderClient {
  redirectUrls: string[];
  /** Without it, the client is public. */
  secret?: string;
  backChannelUrl?: string;
}

export interface User {
  sub: string;
  name?: string;
  email: string;
  groups: string[];
  isDisabled?: boolean;
}

export type TestProvider = Awaited<ReturnType<typeof startProvider>>;

/** A client that requests this resource gets access tokens that are JWTs with it as their audience. */
export const RESOURCE = "urn:example:chat";

const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
const html = (body: string) => `<!doctype html><link rel="icon" href="data:,">${body}`;
const LOGIN_PAGE = html(`<form><label>User <input name="user" autocomplete="off"></label>
  <button>Authenticate</button> <button name="cancel" value="yes">Cancel</button></form>`);

function toMetadata([id, { redirectUrls, secret, backChannelUrl }]: [string, ProviderClient]): ClientMetadata {
  return {
    client_id: id,
    client_secret: secret,
    token_endpoint_auth_method: secret ? "client_secret_basic" : "none",
    grant_types: ["authorization_code", "refresh_token"],
    redirect_uris: redirectUrls,
    post_logout_redirect_uris: redirectUrls,
    backchannel_logout_uri: backChannelUrl,
    backchannel_logout_session_required: Boolean(backChannelUrl),
  };
}

/** The library fails with 500 if a session's account is gone. Real providers ask for a login. */
function policy(): interactionPolicy.DefaultPolicy {
  const prompts = interactionPolicy.base();
  const check = new interactionPolicy.Check("no_account", "no account", "login_required", ({ oidc }) => !oidc.account);
  prompts.get("login")?.checks.add(check);
  return prompts;
}

function configuration(clients: Record<string, ProviderClient>, users: Map<string, User>): Configuration {
  return {
    clients: Object.entries(clients).map(toMetadata),
    jwks: { keys: [privateKey.export({ format: "jwk" })] },
    // The ports of one host share their cookies.
    cookies: { keys: ["for tests"], long: { sameSite: "lax" }, names: { session: `session-${randomUUID()}` } },
    claims: { openid: ["sub"], profile: ["name", "groups"], email: ["email"] },
    interactions: { policy: policy() },
    pkce: { required: () => true },
    ttl: { AccessToken: 3600, Grant: 3600, IdToken: 3600, Interaction: 3600, RefreshToken: 3600, Session: 3600 },
    // Like Keycloak's, they end with the session.
    issueRefreshToken: () => true,
    findAccount(_, sub) {
      const user = [...users.values()].find((each) => each.sub === sub && !each.isDisabled);
      return user && { accountId: sub, claims: () => ({ ...user }) };
    },
    renderError(context, { error }) {
      context.body = html(`<h1>${error}</h1>`);
    },
    features: {
      backchannelLogout: { enabled: true },
      devInteractions: { enabled: false },
      resourceIndicators: {
        useGrantedResource: () => true,
        getResourceServerInfo: () => ({ scope: "", accessTokenFormat: "jwt" }),
      },
      revocation: { enabled: true },
      rpInitiatedLogout: {
        logoutSource(context, form) {
          context.body = html(`${form}<button form="op.logoutForm" name="logout" value="yes">End session</button>`);
        },
        postLogoutSuccessSource(context) {
          context.body = html("<h1>Logged out</h1>");
        },
      },
    },
  };
}

/** `clients` are by their IDs. Its login form takes any user name, and it asks for no consent. */
export async function startProvider(clients: Record<string, ProviderClient>) {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const users = new Map<string, User>();
  /** While `outageStatus` is set, the token endpoint responds with it, and counts `failures`. */
  const state = { refreshes: 0, failures: 0, outageStatus: 0 };

  /** Returns a user, which a test can change. `alice` starts as "Alice" in the group `chat`. */
  function user(login: string): User {
    const name = login.charAt(0).toUpperCase() + login.slice(1);
    const found = users.get(login) ?? { sub: randomUUID(), name, email: `${login}@example.org`, groups: ["chat"] };
    users.set(login, found);
    return found;
  }

  const provider = new Provider(issuer, configuration(clients, users));
  provider.on("grant.success", ({ oidc }) => oidc.params?.grant_type === "refresh_token" && state.refreshes++);
  provider.use(async (context, next) => {
    if (context.path !== "/token" || !state.outageStatus) return next();
    state.failures++;
    Object.assign(context, { status: state.outageStatus, body: { error: "invalid_request" } });
  });
  provider.use(async (context, next) => {
    const { path, query, req, res } = context;
    if (!path.startsWith("/interaction/")) return next();
    const { params, prompt, session, grantId } = await provider.interactionDetails(req, res);
    const finish = async (result: object) =>
      context.redirect(await provider.interactionResult(req, res, { ...result }));
    if (prompt.name === "consent") {
      const owner = { accountId: session?.accountId, clientId: String(params.client_id) };
      const grant = (grantId && (await provider.Grant.find(grantId))) || new provider.Grant(owner);
      grant.addOIDCScope(String(params.scope));
      return finish({ consent: { grantId: await grant.save() } });
    }
    if (query.user === undefined) {
      context.body = LOGIN_PAGE;
      return;
    }
    const { sub, isDisabled } = user(String(query.user));
    return finish(query.cancel || isDisabled ? { error: "access_denied" } : { login: { accountId: sub } });
  });
  server.on("request", provider.callback());
  return { issuer, state, user, stop: () => server.close().closeAllConnections() };
}
