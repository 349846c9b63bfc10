import{a,b,c,d}from"./chunk-KIZRAQ5X.js";import"./chunk-C4VMO2RZ.js";import"./chunk-SDDWWA55.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
