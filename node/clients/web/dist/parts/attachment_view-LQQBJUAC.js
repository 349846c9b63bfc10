import{a,b,c,d}from"./chunk-5YLUS5XC.js";import"./chunk-XGK6NVEF.js";import"./chunk-ERLB3TQ3.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
