import{a,b,c,d}from"./chunk-B44JWQRG.js";import"./chunk-QO4KCKIH.js";import"./chunk-WFQEKZIB.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
