import{i as e}from"./chunk-SDDWWA55.js";globalThis.document?.head.append(e("link",{rel:"stylesheet",href:"chat/content.css"}));
