import{a,b,c,d}from"./chunk-3B6VIFKA.js";import"./chunk-G4LGQLGA.js";import"./chunk-JPGVEMMU.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
