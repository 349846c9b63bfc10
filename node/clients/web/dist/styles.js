import{element as e}from"./dom.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
