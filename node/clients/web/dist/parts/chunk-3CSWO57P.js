import{i as e}from"./chunk-OEO4MVLJ.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
