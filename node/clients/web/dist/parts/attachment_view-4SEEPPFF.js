import{a,b,c,d}from"./chunk-ZOB6KGPV.js";import"./chunk-WWJIGTWW.js";import"./chunk-2CN2FLYF.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
