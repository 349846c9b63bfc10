import{a,b,c,d}from"./chunk-QFTN4VX4.js";import"./chunk-ZBUJB37C.js";import"./chunk-MYRVHXMO.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
