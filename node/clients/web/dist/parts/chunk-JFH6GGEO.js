import{i as e}from"./chunk-MSKSKARP.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
