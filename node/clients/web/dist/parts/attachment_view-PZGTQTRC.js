import{a,b,c,d}from"./chunk-22P4DWYK.js";import"./chunk-KT5RYOBC.js";import"./chunk-7A37VD2K.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
