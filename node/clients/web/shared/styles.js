// Adds the style sheet of the parts that load on demand. Each of them imports this.

import { element } from "./dom.js";

// Tests import the views without a document.
globalThis.document?.head.append(element("link", { rel: "stylesheet", href: "chat/content.css" }));
