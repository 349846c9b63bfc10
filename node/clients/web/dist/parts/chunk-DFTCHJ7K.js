import{i as e}from"./chunk-VIEX2Z2X.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
