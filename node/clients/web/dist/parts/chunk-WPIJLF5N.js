import{i as e}from"./chunk-DPOW6WY2.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
