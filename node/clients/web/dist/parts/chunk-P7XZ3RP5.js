import{i as e}from"./chunk-5KO5CSQZ.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
