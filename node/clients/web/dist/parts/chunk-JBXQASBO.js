import{i as e}from"./chunk-NLFC7Z4S.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
