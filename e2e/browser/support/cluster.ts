// A cluster, run by node/tests/scenarios/browser.rs for as long as the control connection is open.

import { connect } from "node:net";
import { createInterface } from "node:readline";

export interface ClusterOptions {
  /** Default: 1. The URLs, `kill`, `start` and `log` refer to node 0. */
  nodes?: number;
  /** Names of the SQLite databases. Default: `d0`. */
  databases?: string[];
  /** TOML that is appended to the configuration. */
  config?: string;
  /** Enables TLS on the client port. */
  tls?: boolean;
  /** Creates a token for each administrator role. */
  admin?: boolean;
  /** Puts nginx in front of the client port, under a path such as `/im/`. */
  prefix?: string;
  /** Adds a second data centre. Everything else refers to the first. */
  secondDataCenter?: boolean;
  /** Starts a network of two one-node clusters instead. Everything but `peerUrl` refers to the first. */
  federation?: boolean;
  /** Makes those two partners. */
  partners?: boolean;
  /** TOML that is appended to the second cluster's configuration. */
  peerConfig?: string;
  /** Stores attachments of up to 4 MiB in the cluster's directory. */
  attachments?: boolean;
  /** Configures push notifications, with a receiver on loopback in place of the providers. */
  push?: boolean;
}

/** Omitted settings are false or 0. */
interface SplitSettings {
  paused?: boolean;
  approved?: boolean;
  rowsPerSecond?: number;
  rollbackWindowSeconds?: number;
}

interface Started {
  /** The client port. Both URLs end with a slash. */
  url: string;
  adminUrl: string;
  /** The client port of the other cluster in the network. */
  peerUrl: string | null;
  /** The WebSocket URL of each node, without TLS or a proxy. */
  socketUrls: string[];
  /** Has each SQLite database as `NAME.db`. */
  dataDirectory: string;
  /** The path of the `tim` binary. */
  cli: string;
  /** A Web Push endpoint at the receiver. */
  pushEndpoint: string | null;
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
    /** Kills another node and waits until it has left the view. */
    killPeer: (node: number) => call<null>({ killPeer: node }),
    /** Suspends a node. It stays in the view for a minute. */
    stall: (node: number) => call<null>({ stall: node }),
    /** Starts a continuous chat between clients of two nodes, and waits for 200 messages. */
    chat: (sender: number, receiver: number) => call<null>({ chat: [sender, receiver] }),
    /** Stops the chat and checks that every message arrived once, in order. */
    stopChat: () => call<null>("stopChat"),
    /** Starts a split from `d0` to `d1`, with a manual cutover and a rollback window. */
    split: (split: { at: number; rowsPerSecond: number }) => call<null>({ split }),
    updateSplit: (settings: SplitSettings) => call<null>({ updateSplit: settings }),
    /** Waits for a push notification, and returns its body. */
    nextPush: () => call<string>("nextPush"),
    log: () => call<string>("log"),
    /** Returns the ID that a server with the default salt derives from a name. */
    accountId: (name: string) => call<string>({ accountId: name }),
    isAccountId: (text: string) => call<boolean>({ isAccountId: text }),
    stop: () => socket.destroy(),
  };
}
