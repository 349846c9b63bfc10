import{a,b,c,d}from"./chunk-BW6JHC33.js";import"./chunk-6URGCTTE.js";import"./chunk-KEYVJPI3.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
