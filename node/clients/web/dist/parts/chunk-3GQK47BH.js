import{i as e}from"./chunk-WKWVIZY5.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
