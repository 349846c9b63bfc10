import{a}from"./chunk-Y5ABM2C4.js";import"./chunk-MQDP4Z2L.js";import"./chunk-3S6PDT3H.js";export{a as nameMatcher};
