import{a,b,c,d}from"./chunk-AAGR7HZS.js";import"./chunk-P7XZ3RP5.js";import"./chunk-5KO5CSQZ.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
