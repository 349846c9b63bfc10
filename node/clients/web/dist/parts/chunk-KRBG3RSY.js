import{i as e}from"./chunk-JCSMUWWH.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
