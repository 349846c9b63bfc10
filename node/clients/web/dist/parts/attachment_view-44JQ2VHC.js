import{a,b,c,d}from"./chunk-7HSTDIPZ.js";import"./chunk-HJSNVQKO.js";import"./chunk-RWICCICF.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
