import{a,b,c,d}from"./chunk-NPVTADUP.js";import"./chunk-LJILONPP.js";import"./chunk-ZTES77DA.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
