import{i as e}from"./chunk-KEYVJPI3.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
