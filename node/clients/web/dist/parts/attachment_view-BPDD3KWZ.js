import{a,b,c,d}from"./chunk-7NNJ7KHN.js";import"./chunk-YC7NYSR4.js";import"./chunk-3PXPNIWW.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
