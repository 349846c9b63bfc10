import{i as e}from"./chunk-26IRHUOF.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
