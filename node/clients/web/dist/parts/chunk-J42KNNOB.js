import{i as e}from"./chunk-3VWOQNPF.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
