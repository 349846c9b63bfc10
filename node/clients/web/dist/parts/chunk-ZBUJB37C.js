import{i as e}from"./chunk-MYRVHXMO.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
