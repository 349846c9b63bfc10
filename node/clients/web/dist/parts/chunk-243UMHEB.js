import{i as e}from"./chunk-3O2IRQJ7.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
