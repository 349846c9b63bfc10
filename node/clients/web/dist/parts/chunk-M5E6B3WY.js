import{i as e}from"./chunk-QLWKP6I4.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
