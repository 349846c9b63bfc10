import{a,b,c,d}from"./chunk-ARUCVVWS.js";import"./chunk-H6EAAXYZ.js";import"./chunk-BUW5QQ2V.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
