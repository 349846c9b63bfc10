// Adds the style sheet of the parts that load on demand. Each of them imports this.

import { element } from "./dom.js";

/** A view that fills the page waits for this, so that it never shows without its layout. */
export const styled = new Promise((resolve) => {
  const link = { rel: "stylesheet", href: "chat/content.css", onload: resolve, onerror: resolve };
  // Tests import the views without a document.
  globalThis.document?.head.append(element("link", link));
});
