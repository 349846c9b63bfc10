// The demo's elements. They are not in index.html, which every start loads.

import { element } from "../shared/dom.js";
import { t } from "../shared/i18n.js";

const code = (...children: (Node | string)[]) => element("code", {}, ...children);
const nodeName = (text: string) => element("span", { className: "node-name" }, text);
const section = (title: string, ...children: Node[]) =>
  element("details", {}, element("summary", {}, title), ...children);

function howToStopANode(): HTMLElement {
  const parts: Record<string, (Node | string)[]> = {
    kill: [code("kill -9 PID")],
    up: [code("tim up")],
    node: [nodeName(t`the node`)],
    kubectl: [code("kubectl delete pod ", nodeName("NODE"))],
  };
  const text = t`Locally, run ${"|kill|"} with the PID that ${"|up|"} printed for ${"|node|"}. On Kubernetes, run ${"|kubectl|"}. Both clients reconnect, and messages written in the meantime are delivered once and in order.`;
  return element("p", {}, ...text.split("|").flatMap((piece) => parts[piece] ?? piece));
}

export function demoLayout(): HTMLElement {
  const encrypt = element("button", { type: "button" }, t`Encrypt this chat end to end`);
  return element(
    "div",
    { id: "demo" },
    element("p", {}, t`Two demo accounts, each with its own connection. Write as either one.`),
    element("div", { id: "demo-users" }),
    element("p", { id: "demo-encrypt", hidden: true }, encrypt),
    section(t`Stop a node while you write`, howToStopANode()),
    section(t`Protocol frames`, element("ol", { id: "frames", tabIndex: 0, ariaLabel: t`Frames, newest first` })),
    section(
      t`Example clients`,
      element("label", {}, t`Language`, element("select", { id: "language" })),
      element("p", {}, t`Run this in a clone of the repository:`),
      element("pre", { id: "snippet", tabIndex: 0, role: "group", ariaLabel: t`Commands` }),
    ),
  );
}
