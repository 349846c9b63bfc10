import{i as e}from"./chunk-GLLJVSZA.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
