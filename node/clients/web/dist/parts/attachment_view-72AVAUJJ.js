import{a,b,c,d}from"./chunk-YKX6TJ74.js";import"./chunk-JBXQASBO.js";import"./chunk-NLFC7Z4S.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
