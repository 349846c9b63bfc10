// Live drawing through a virtual room. Its creator pushes strokes and text, and anyone with its ID can watch.

import { byId, element, find, input, onSubmit, setText } from "../shared/dom.js";
import { decodePoints, drawable, drawStroke, encodePoints } from "./drawing.js";
import { describe } from "../shared/errors.js";
import { streamDialog } from "./stream_dialog.ts";
import { t } from "../shared/i18n.js";

/** @import { Client } from "@timcluster/client" */

const Data = { Text: 1, Stroke: 2 };
const LINES_MAX = 50;

/** Returns the function that opens the dialog. @param {Client} client */
export function streamView(client) {
  const dialog = streamDialog();
  byId("messenger").append(dialog);
  const canvas = find(dialog, "canvas", HTMLCanvasElement);
  const [state, lines] = [byId("stream-state"), byId("stream-lines")];
  let [own, watched, strokes] = ["", "", 0];
  /** @param {unknown} error */
  const report = (error) => setText(state, describe(error, "stream"));

  /** @param {string} text */
  function addLine(text) {
    lines.append(element("li", { dir: "auto" }, text));
    if (lines.children.length > LINES_MAX) lines.firstElementChild?.remove();
  }

  async function create() {
    own = await client.createVirtualRoom();
    setText(byId("stream-id"), own);
    byId("stream-push").hidden = false;
    setText(state, t`Your stream is live. Share its ID, then draw or write.`);
  }

  /** @param {string} room */
  async function watch(room) {
    await client.subscribe(room);
    const previous = watched;
    watched = room;
    setText(state, t`You are watching this stream.`);
    if (previous && previous !== room) await client.unsubscribe(previous);
  }

  client.on("stream", ({ room, dtype, data }) => {
    if (room !== watched) return;
    if (dtype === Data.Text) addLine(t`Host: ${new TextDecoder().decode(data)}`);
    if (dtype !== Data.Stroke) return;
    drawStroke(canvas, decodePoints(data));
    canvas.ariaDescription = t`Strokes received: ${++strokes}`;
  });
  client.on("state", (event) => {
    // What is drawn meanwhile reaches nobody, and the stream may have ended afterwards.
    if (own || watched) setText(state, event.state === "online" ? "" : t`You are offline.`);
  });
  byId("stream-create").addEventListener("click", () => create().catch(report));
  onSubmit(byId("stream-subscribe"), () => watch(input("stream-watched").value.trim()).catch(report));
  onSubmit(byId("stream-push"), () => {
    const field = input("stream-text");
    if (!client.pushStream(own, new TextEncoder().encode(field.value), Data.Text)) return report(t`You are offline.`);
    addLine(t`You: ${field.value}`);
    field.value = "";
  });
  drawable(canvas, (points) => own && client.pushStream(own, encodePoints(points), Data.Stroke));
  return () => dialog.showModal();
}
