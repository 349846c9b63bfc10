import{a,b,c,d}from"./chunk-6NWQR3FS.js";import"./chunk-SO3CELOV.js";import"./chunk-YMDFKOYR.js";export{a as PICTURE,b as PICTURE_PIXELS_MAX,d as attachmentView,c as fileLabel};
