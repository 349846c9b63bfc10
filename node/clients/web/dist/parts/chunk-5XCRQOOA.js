import{i as e}from"./chunk-W7QYTLUF.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
