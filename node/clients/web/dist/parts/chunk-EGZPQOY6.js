import{i as e}from"./chunk-W3MXUDSN.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
