import{a,b,c,d}from"./chunk-EQY5NXY2.js";import"./chunk-M5E6B3WY.js";import"./chunk-QLWKP6I4.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
