import{a,b,c,d}from"./chunk-UJ627DGK.js";import"./chunk-NXBBU6GR.js";import"./chunk-7SJZ3OIX.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
