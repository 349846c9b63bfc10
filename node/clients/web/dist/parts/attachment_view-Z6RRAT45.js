import{a,b,c,d}from"./chunk-TXER3CXA.js";import"./chunk-EOBKQVW5.js";import"./chunk-PNOXL663.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
