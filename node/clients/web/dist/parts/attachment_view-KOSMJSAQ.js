import{a,b,c,d}from"./chunk-6L75OTIG.js";import"./chunk-JFH6GGEO.js";import"./chunk-MSKSKARP.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
