import{a}from"./chunk-Y5ABM2C4.js";import"./chunk-MQDP4Z2L.js";import"./chunk-7A37VD2K.js";export{a as nameMatcher};
