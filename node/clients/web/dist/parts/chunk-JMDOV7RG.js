import{i as e}from"./chunk-EOKSLM6O.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
