import{a,b,c,d}from"./chunk-DTCFVFZT.js";import"./chunk-CVZF2734.js";import"./chunk-5E3YDPQA.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
