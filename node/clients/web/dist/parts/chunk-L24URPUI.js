import{i as e}from"./chunk-4UKBLVHP.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
