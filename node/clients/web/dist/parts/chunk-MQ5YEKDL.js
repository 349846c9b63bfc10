import{h as n}from"./chunk-TW5FRWCY.js";var l=new Promise(e=>{let o={rel:"stylesheet",href:"chat/content.css",onload:e,onerror:e};globalThis.document?.head.append(n("link",o))});export{l as a};
