import{a,b,c,d}from"./chunk-UOPHISCK.js";import"./chunk-3CSWO57P.js";import"./chunk-OEO4MVLJ.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
