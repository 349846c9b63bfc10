import{i as e}from"./chunk-T4QENFDQ.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
