import{a,b,c,d}from"./chunk-3R5FBDUB.js";import"./chunk-JMDOV7RG.js";import"./chunk-EOKSLM6O.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
