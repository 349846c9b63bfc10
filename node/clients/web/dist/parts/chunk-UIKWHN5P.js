import{i as e}from"./chunk-RPM4MBLQ.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
