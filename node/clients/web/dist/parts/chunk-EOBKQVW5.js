import{i as e}from"./chunk-PNOXL663.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
