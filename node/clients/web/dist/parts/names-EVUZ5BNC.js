import{a}from"./chunk-Y5ABM2C4.js";import"./chunk-MQDP4Z2L.js";import"./chunk-DPOW6WY2.js";export{a as nameMatcher};
