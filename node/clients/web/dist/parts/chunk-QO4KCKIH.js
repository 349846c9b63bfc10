import{i as e}from"./chunk-WFQEKZIB.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
