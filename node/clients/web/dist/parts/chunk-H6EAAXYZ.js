import{i as e}from"./chunk-BUW5QQ2V.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
