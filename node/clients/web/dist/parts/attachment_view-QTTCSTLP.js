import{a,b,c,d}from"./chunk-QY3M5BV3.js";import"./chunk-3JKQ5Q5J.js";import"./chunk-CSPURYIK.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
