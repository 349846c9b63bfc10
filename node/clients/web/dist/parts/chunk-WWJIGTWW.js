import{i as e}from"./chunk-2CN2FLYF.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
