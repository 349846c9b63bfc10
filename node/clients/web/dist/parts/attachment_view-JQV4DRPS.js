import{a,b,c,d}from"./chunk-NQDXTE7I.js";import"./chunk-EGZPQOY6.js";import"./chunk-W3MXUDSN.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
