import{a}from"./chunk-Y5ABM2C4.js";import"./chunk-MQDP4Z2L.js";import"./chunk-TW5FRWCY.js";export{a as nameMatcher};
