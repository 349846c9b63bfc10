import{i as e}from"./chunk-5E3YDPQA.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
