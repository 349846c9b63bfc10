import{i as e}from"./chunk-7SJZ3OIX.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
