import{a,b,c,d}from"./chunk-M33PID75.js";import"./chunk-KCG5D5MY.js";import"./chunk-26IRHUOF.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
