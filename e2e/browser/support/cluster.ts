// A one-node cluster, run by node/tests/scenarios/browser.rs for as long as the control connection is open.

import { connect } from "node:net";
import { createInterface } from "node:readline";

export interface ClusterOptions {
  /** TOML that is appended to the configuration. */
  config?: string;
  /** Enables TLS on the client port. */
  tls?: boolean;
  /** Creates a token for each administrator role. */
  admin?: boolean;
  /** Puts nginx in front of the client port, under a path such as `/im/`. */
  prefix?: string;
}

interface Started {
  /** The client port. Both URLs end with a slash. */
  url: string;
  adminUrl: string;
  tokens: Record<"read" | "operate" | "admin", string> | null;
}

export type Cluster = Awaited<ReturnType<typeof startCluster>>;

export async function startCluster(options: ClusterOptions) {
  const port = process.env.TIM_TEST_CONTROL_PORT;
  if (!port) throw new Error("run these tests with: cargo test -p tim-node --test scenarios browser -- --ignored");
  const socket = connect(Number(port), "127.0.0.1");
  const lines = createInterface(socket)[Symbol.asyncIterator]();
  async function call<Response>(request: unknown): Promise<Response> {
    socket.write(`${JSON.stringify(request)}\n`);
    const { done, value } = await lines.next();
    if (done) throw new Error(`the cluster failed at ${JSON.stringify(request)}; see the panic in the Rust test`);
    return JSON.parse(value);
  }
  return {
    ...(await call<Started>(options)),
    kill: () => call<null>("kill"),
    /** Starts the killed node and waits until it is ready. */
    start: () => call<null>("start"),
    log: () => call<string>("log"),
    /** Returns the ID that a server with the default salt derives from a name. */
    accountId: (name: string) => call<string>({ accountId: name }),
    isAccountId: (text: string) => call<boolean>({ isAccountId: text }),
    stop: () => socket.destroy(),
  };
}
