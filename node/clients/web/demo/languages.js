// The commands that run an example client against this server. `tim url --for LANGUAGE` prints the same ones.

import { byId, element, find, setText } from "../shared/dom.js";
import { t } from "../shared/i18n.js";

const LANGUAGES = [
  { name: "JavaScript", folder: "javascript", once: "npm ci", run: "node client.mjs" },
  { name: "Python", folder: "python", once: "pip install websockets", run: "python3 client.py" },
  { name: "Go", folder: "go", run: "go run ." },
  { name: "Rust", folder: "rust", run: "cargo run -p tim-client --example client --" },
];

/** @param {string} socket The server's WebSocket URL. */
export function languagesView(socket) {
  const choice = find(document, "#language", HTMLSelectElement);
  choice.replaceChildren(...LANGUAGES.map(({ name }) => element("option", {}, name)));

  function show() {
    const { folder, once, run } = LANGUAGES[choice.selectedIndex] ?? {};
    const begin = [`cd examples/clients/${folder}`, `export URLS=${socket}`];
    const lines = [
      ...begin,
      ...(once ? [once] : []),
      `${run} $URLS dave secret`,
      "",
      t`# in a second terminal, with the address that the first one prints`,
      ...begin,
      `${run} $URLS carol secret DAVES-ADDRESS 10`,
    ];
    setText(byId("snippet"), lines.join("\n"));
  }

  choice.addEventListener("change", show);
  show();
}
