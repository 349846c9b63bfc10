import{i as e}from"./chunk-7A37VD2K.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
