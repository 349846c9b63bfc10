import{i as n}from"./chunk-3S6PDT3H.js";var l=new Promise(e=>{let o={rel:"stylesheet",href:"chat/content.css",onload:e,onerror:e};globalThis.document?.head.append(n("link",o))});export{l as a};
