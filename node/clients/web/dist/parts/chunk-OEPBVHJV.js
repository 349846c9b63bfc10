import{i as e}from"./chunk-QYUJ5B5O.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
