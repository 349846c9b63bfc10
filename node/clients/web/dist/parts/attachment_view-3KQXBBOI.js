import{a,b,c,d}from"./chunk-3ZTZ2JJP.js";import"./chunk-YNNBBO2Z.js";import"./chunk-HLZJCLBW.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
