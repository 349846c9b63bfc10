import{i as e}from"./chunk-ZTES77DA.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
