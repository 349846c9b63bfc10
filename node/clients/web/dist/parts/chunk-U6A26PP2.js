import{i as e}from"./chunk-AU5O4V3O.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
