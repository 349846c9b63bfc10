import{i as e}from"./chunk-MG4BWNTG.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
